apiVersion: apps/v1
kind: Deployment
metadata: {name: wallet}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxUnavailable: 0}} # a new pod is ready before an old one stops
  selector: {matchLabels: {app: wallet}}
  template:
    metadata: {labels: {app: wallet}}
    spec:
      terminationGracePeriodSeconds: 40 # a shutdown can take 36 s, if requests are slow
      securityContext: {runAsUser: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: wallet
          image: example.com/wallet:1.0
          securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          envFrom:
            - configMapRef: {name: wallet-berth}
            - secretRef: {name: wallet} # DATABASE_URL and WALLET_SECRET
          env:
            - {name: BERTH_LISTEN, value: ":8080"}
            - {name: BERTH_PEER_LISTEN, value: ":8081"}
            - {name: BERTH_ADMIN_LISTEN, value: ":8082"}
            - {name: BERTH_RUN_DIR, value: /run/members}
          ports: [{name: http, containerPort: 8080}, {name: admin, containerPort: 8082}]
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /livez, port: admin}, timeoutSeconds: 5, failureThreshold: 6}
          volumeMounts: &mounts
            - {name: members, mountPath: /run/members}
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: trust, mountPath: /trust, readOnly: true}
        # After a crash, the reaper frees the wallets before the lease expires.
        - name: reaper
          image: example.com/berth # the servers' image
          securityContext: *restricted
          workingDir: / # only user 65532 may enter the image's default
          args: [member, reap, /run/members]
          envFrom:
            - configMapRef: {name: wallet-berth}
          volumeMounts: *mounts
      volumes:
        - {name: members, emptyDir: {medium: Memory}}
        - {name: tls, secret: {secretName: wallet-berth-tls}}
        - {name: trust, configMap: {name: berth-trust}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: wallet-berth}
data:
  BERTH_SERVER: "berth:7420"
  BERTH_TLS_CERT: /tls/tls.crt
  BERTH_TLS_KEY: /tls/tls.key
  BERTH_TLS_CA: /trust/ca.crt
---
apiVersion: v1
kind: Service
metadata: {name: wallet}
spec:
  selector: {app: wallet}
  ports: [{port: 80, targetPort: http}]
