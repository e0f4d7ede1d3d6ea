# Environment, files, init containers and security.
apiVersion: v1
kind: Namespace
metadata: {name: lab}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: lab}
data:
  MODE: fast
  LEVEL: "1"
  run.sh: "#!/bin/sh\necho '${x} %{y} {{ z }}'\n"
binaryData: {blob: /wD+}
---
apiVersion: v1
kind: Secret
metadata: {name: login, namespace: lab}
data: {user: YW5u}
stringData: {password: "hunter2 \"${a}\" #\n$(b)"}
---
apiVersion: v1
kind: Pod
metadata:
  name: all
  namespace: lab
  labels: {app.kubernetes.io/name: all}
spec:
  securityContext: {runAsUser: 1000, runAsGroup: 3000, fsGroup: 2000}
  hostAliases: [{ip: 127.0.0.9, hostnames: [legacy]}]
  dnsConfig: {options: [{name: ndots, value: "2"}]}
  initContainers:
    - &step
      name: first
      image: busybox
      command: [sh, -c, sleep 1; echo first >> /steps/order]
      volumeMounts: [{name: work, mountPath: /steps}]
    - {<<: *step, name: side, restartPolicy: Always, command: [httpd, -f, -p, "8000", -h, /steps]}
    - {<<: *step, name: second, command: [sh, -c, echo second >> /steps/order]}
  containers:
    - name: main
      image: busybox
      command: [sh, -c, 'printf "[%s]\n" "${@}"; exec sleep 3600', sh]
      args: [$(URL), $(POD), $$(POD), $(unset), $(db.user), $(TEXT), ""]
      envFrom:
        - configMapRef: {name: settings}
      env:
        - {name: LEVEL, value: $(LEVEL)0}
        - {name: MODE, value: slow}
        - {name: EMPTY}
        - {name: TEXT, value: "${NOMAD_DC} %{if} {{ x }} \"q\"\n\\"}
        - {name: discovery.type, value: single-node}
        - {name: db.user, valueFrom: {secretKeyRef: {name: login, key: user}}}
        - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
        - {name: MAYBE, valueFrom: {secretKeyRef: {name: absent, key: k, optional: true}}}
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: CORES, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
        - {name: MB, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
        - {name: URL, value: "db://$(db.user):$(PASSWORD)@$(IP)"}
      resources:
        requests: {cpu: 0.07, memory: 100M}
        limits: {memory: 0.5Gi}
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
      livenessProbe:
        exec: {command: [test, "!", -e, /cache/dead]}
        periodSeconds: 1
      volumeMounts:
        - {name: work, mountPath: /steps, readOnly: true}
        - {name: cache, mountPath: /cache}
        - {name: settings, mountPath: /bin/run, subPath: run.sh}
        - {name: mixed, mountPath: /mixed}
  volumes:
    - {name: work, emptyDir: {}}
    - {name: cache, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
    - {name: settings, configMap: {name: settings, defaultMode: 0755}}
    - name: mixed
      projected:
        defaultMode: 256
        sources:
          - secret: {name: login}
          - configMap: {name: settings, items: [{key: blob, path: deep/blob}]}
          - downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
