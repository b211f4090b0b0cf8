// Package deploytest tests what users install: the files of make dist, go install, and the Helm
// chart. Run it with make test-deploy, as root on Linux. The binaries come from the last commit, and
// the chart from the working tree.
//
// The tests run in their own network, mount and PID namespaces, so they reach no other host and leave
// no process or mount behind. The chart is installed in a real Kubernetes control plane, with its
// scheduler. Most tests play the kubelet, the storage driver and the cluster's DNS. With KUBELET=1,
// TestKubelet runs a real node in a virtual machine, whose disk and console log are in .ci/cache/vm.
//
// They need helm, kubectl, kube-apiserver, kube-controller-manager, kube-scheduler and etcd on PATH.
// If those are missing and micromamba is there, make test-deploy installs them from conda-forge in
// .ci/cache. RUN=Chart tests only the chart. No test runs the files for other processors or for macOS.
package deploytest
