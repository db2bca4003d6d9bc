# A static pod that archives the main cluster to S3: copy it to /etc/kubernetes/manifests/ on one or two machines.
# It takes its secrets from the host, because a restore must not depend on the cluster that it restores.
# Set `image` to where you have pushed it.
apiVersion: v1
kind: Pod
metadata:
  name: synod-archive
  namespace: kube-system
  labels: {app.kubernetes.io/name: synod-archive, tier: control-plane}
spec:
  hostNetwork: true
  priorityClassName: system-cluster-critical
  securityContext:
    # Only root can read the control plane's keys.
    runAsUser: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: archive
      image: localhost/synod:0.9.0
      args:
        - archive
        - run
        - s3://bucket/prod
        - --s3-region=eu-central-1
        - --s3-credentials-file=/secrets/credentials
        - --s3-cacert=/pki/public.crt
        - --key-file=/secrets/archive.key
        - --retain=7d
        - --endpoints=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
        # The API server's user has the root role.
        - --cacert=/pki/ca.crt
        - --cert=/pki/client.crt
        - --key=/pki/client.key
        - --listen-metrics-url=http://0.0.0.0:23792
      # /livez depends on neither the members nor the bucket, because a restart cannot bring them back.
      livenessProbe:
        httpGet: {host: 127.0.0.1, port: 23792, path: /livez}
        timeoutSeconds: 30
      resources:
        # Verification needs as much memory as a member, once per --base-every.
        requests: {cpu: 100m, memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
        - {name: public-cas, mountPath: /pki/public.crt, readOnly: true}
        - {name: ca, mountPath: /pki/ca.crt, readOnly: true}
        - {name: client-crt, mountPath: /pki/client.crt, readOnly: true}
        - {name: client-key, mountPath: /pki/client.key, readOnly: true}
  volumes:
    - {name: secrets, hostPath: {type: Directory, path: /etc/synod/archive}}
    - {name: public-cas, hostPath: {type: File, path: /etc/ssl/certs/ca-certificates.crt}}
    - {name: ca, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/ca.crt}}
    - {name: client-crt, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/kube-apiserver-etcd-client.crt}}
    - {name: client-key, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/kube-apiserver-etcd-client.key}}
