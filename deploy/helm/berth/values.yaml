# See docs/kubernetes.md.

# The number of servers. Use 3 or 5. Remove servers from the cluster before you lower it.
replicas: 3

# Whether the pods may form a new cluster. They do so only if all of them have empty volumes. Set it
# to false once the cluster runs, so that the loss of every volume cannot start an empty one.
bootstrap: true

# Required. `make dist` builds the image.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Set one of tls.secretName, tls.certManager.issuerRef and insecure.
tls:
  # An existing Secret with the keys tls.crt, tls.key and ca.crt.
  secretName: ""
  certManager:
    # For example {name: berth-ca, kind: Issuer}. The issuer must provide ca.crt.
    issuerRef: {}
    duration: 2160h
  # Refuse certificates that have no role.
  requireRoles: true
  # ROLE=PATTERN, for certificates that state no role.
  grants: []
# Run without TLS. Every pod that reaches the servers can then do everything.
insecure: false

# Further flags of `berth serve`, for example {member-ttl: 10s, log-format: json}.
config: {}
# Further variables, for example OTEL_TRACES_SAMPLER.
env: []

# Kubernetes does not allow changes to these after the installation.
storage:
  size: 8Gi
  # Empty selects the default class.
  className: ""

# See docs/sizing.md. A CPU limit can throttle the leader until it loses its leadership.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# DoNotSchedule requires an even spread, and ScheduleAnyway prefers it.
spread:
  nodes: DoNotSchedule
  zones: ScheduleAnyway

serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # With TLS: a Secret with tls.crt, tls.key and ca.crt, for the role reader. With cert-manager, the
  # chart requests one if this is empty.
  secretName: ""

clusterDomain: cluster.local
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
