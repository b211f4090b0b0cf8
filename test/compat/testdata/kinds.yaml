kinds:
  - name: applied
    strategy: least-loaded
    memberCapacity: unlimited
