kinds:
  - name: applied
    strategy: balanced
    memberCapacity: unlimited
