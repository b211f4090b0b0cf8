# The settings of berth.service. The keys are the flags in `berth serve --help`.
#
# As it is, this file runs a cluster of one server that only this machine can reach. For a cluster
# of several, unpack an archive of `berth init` before the first start. It replaces this file.

name: s1
data-dir: /var/lib/berth

# With your own CA, set the rest by hand instead.
# Listen on all interfaces, because /etc/hosts may map the machine's own name to loopback.
# raft-addr: ":7421"
# grpc-addr: ":7420"
# http-addr: ":7422"
# advertise: s1.berth
# join: [s1.berth:7421, s2.berth:7421, s3.berth:7421]
# expect: 3

# The user berth must be able to read these files.
# tls-cert: /etc/berth/s1.crt
# tls-key: /etc/berth/s1.key
# tls-ca: /etc/berth/ca.crt
