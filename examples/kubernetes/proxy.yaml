# A static pod for each machine that runs an API server: copy it to /etc/kubernetes/manifests/.
# It has one proxy for the main cluster and one for events. Set `image` to where you have pushed it.
apiVersion: v1
kind: Pod
metadata:
  name: synod-proxy
  namespace: kube-system
  labels: {app.kubernetes.io/name: synod-proxy, tier: control-plane}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  securityContext:
    # Only root can read the control plane's keys.
    runAsUser: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: main
      image: &image localhost/synod:0.9.0
      args:
        - proxy
        - --endpoints=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
        - --listen-client-urls=https://127.0.0.1:23790
        - --listen-metrics-urls=http://127.0.0.1:23791
      env: &tls
        # Toward the members, the proxy uses the API server's identity.
        - {name: SYNOD_CACERT, value: /pki/ca.crt}
        - {name: SYNOD_CERT, value: /pki/client.crt}
        - {name: SYNOD_KEY, value: /pki/client.key}
        # Toward the API server.
        - {name: SYNOD_CERT_FILE, value: /pki/server.crt}
        - {name: SYNOD_KEY_FILE, value: /pki/server.key}
        - {name: SYNOD_TRUSTED_CA_FILE, value: /pki/ca.crt}
        - {name: SYNOD_CLIENT_CERT_AUTH, value: "true"}
      # /livez does not depend on the members, because restarting the proxy cannot bring them back.
      livenessProbe:
        httpGet: {host: 127.0.0.1, port: 23791, path: /livez}
        timeoutSeconds: 5
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: 23791, path: /readyz}
        periodSeconds: 2
      resources: &resources
        requests: {cpu: 100m, memory: 64Mi}
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts: &certificates
        - {name: ca, mountPath: /pki/ca.crt, readOnly: true}
        - {name: client-crt, mountPath: /pki/client.crt, readOnly: true}
        - {name: client-key, mountPath: /pki/client.key, readOnly: true}
        - {name: server-crt, mountPath: /pki/server.crt, readOnly: true}
        - {name: server-key, mountPath: /pki/server.key, readOnly: true}
    - name: events
      image: *image
      args:
        - proxy
        - --endpoints=https://10.0.0.1:2479,https://10.0.0.2:2479,https://10.0.0.3:2479
        - --listen-client-urls=https://127.0.0.1:24790
        - --listen-metrics-urls=http://127.0.0.1:24791
      env: *tls
      livenessProbe:
        httpGet: {host: 127.0.0.1, port: 24791, path: /livez}
        timeoutSeconds: 5
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: 24791, path: /readyz}
        periodSeconds: 2
      resources: *resources
      securityContext: *restricted
      volumeMounts: *certificates
  # Single files, because the directory may also hold the CA's key. Restart the pod after replacing one.
  volumes:
    - {name: ca, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/ca.crt}}
    - {name: client-crt, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/kube-apiserver-etcd-client.crt}}
    - {name: client-key, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/kube-apiserver-etcd-client.key}}
    - {name: server-crt, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/127.0.0.1.crt}}
    - {name: server-key, hostPath: {type: File, path: /etc/kubernetes/pki/etcd/127.0.0.1.key}}
