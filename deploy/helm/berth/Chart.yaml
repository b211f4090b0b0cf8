apiVersion: v2
name: berth
description: A small Raft group that gives each identity exactly one owner
type: application
# make dist sets version and appVersion to the version of berth.
version: 0.15.0
kubeVersion: ">=1.27.0-0"
home: https://github.com/berth/berth
