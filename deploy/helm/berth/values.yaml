# See docs/kubernetes.md.

# For a parent chart's "condition: berth.enabled". This chart ignores it.
enabled: true

# The number of servers. Use 3 or 5. Remove servers from the cluster before you lower it.
replicas: 3

# Whether the pods may form a new cluster. They do so only if all of them have empty volumes. Set it
# to false once the cluster runs, so that the loss of every volume cannot start an empty one.
# Any helm upgrade that finds a ready server also ends the permission, for as long as the release lasts.
bootstrap: true

image:
  # Required. `make dist` builds the image.
  repository: ""
  # The packaged chart defaults to its own version.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Set one of tls.secretName, tls.certManager.issuerRef and insecure.
tls:
  # An existing Secret with the keys tls.crt, tls.key and ca.crt. Its revocation list ca.crl is optional.
  secretName: ""
  certManager:
    # For example {name: berth-ca, kind: Issuer}. The issuer must provide ca.crt.
    issuerRef: {}
    duration: 2160h
  # The CAs to trust, in place of the Secret's ca.crt: {configMapName: NAME} or {secretName: NAME}.
  # key defaults to ca.crt.
  caBundle: {}
  # A revocation list in place of the Secret's ca.crl, in the same form. key defaults to ca.crl.
  crl: {}
  # ROLE=PATTERN, for certificates that state no role. A certificate without a role has no access.
  grants: []
# Run without TLS. Every pod that reaches the servers can then do everything.
insecure: false

# Further flags of `berth serve`, for example {member-ttl: 10s, log-format: json}.
# max-placements and max-alarms default to what fits in resources.limits.memory.
config: {}
# Further variables, for example OTEL_TRACES_SAMPLER.
env: []
# Further volumes of the servers' pods, and where to mount them.
extraVolumes: []
extraVolumeMounts: []

# Kubernetes does not allow changes to these after the installation.
storage:
  size: 8Gi
  # Empty selects the default class.
  className: ""

# See docs/operations.md#sizing. A CPU limit can throttle the leader until it loses its leadership.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

spread:
  # DoNotSchedule never puts two servers on one node. ScheduleAnyway does if it must.
  nodes: DoNotSchedule
  # DoNotSchedule requires an even spread, and ScheduleAnyway prefers it.
  zones: ScheduleAnyway

# With OnDelete, an upgrade restarts no pod. A pod is updated when you delete it.
updateStrategy: RollingUpdate

# Helm reads the namespace's Secrets, ConfigMaps, Pods and StatefulSets for these.
checks:
  # Fail if tls.secretName is missing, and warn of other Secrets and ConfigMaps. A dependency of another chart never checks.
  secret: true
  # Fail an upgrade that would stop a server while another is down, or leave no majority.
  readiness: true

# A CronJob that saves snapshots. See docs/backup-restore.md.
backup:
  enabled: false
  # Required: an existing PersistentVolumeClaim.
  claimName: ""
  schedule: "0 * * * *"
  # The number of backups to keep.
  keep: 48
  # With TLS: a Secret with tls.crt, tls.key and ca.crt, for the role backup. With cert-manager, the
  # chart requests one if this is empty.
  secretName: ""
  # Empty selects the servers' resources. A backup is verified in memory.
  resources: {}

# A Job that restores the first server's volume. It needs replicas: 0. See docs/backup-restore.md.
restore:
  # newest, or the name of a file in backup.claimName; stdin; or empty, if there is no backup.
  from: ""
  # Further flags of `berth snapshot restore`, for example [--above-generation=1].
  args: []

serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # With TLS: a Secret with tls.crt, tls.key and ca.crt, for the role metrics. With cert-manager, the
  # chart requests one if this is empty.
  secretName: ""

clusterDomain: cluster.local
# An existing ServiceAccount for the servers' pods. Its token is not mounted.
serviceAccountName: ""
# For the Service of the clients.
serviceAnnotations: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
