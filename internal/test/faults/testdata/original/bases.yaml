# A valid object of each kind, in which TestKubernetesOriginal changes one field at a time. No node matches their pods.
- {apiVersion: v1, kind: Pod, spec: &pod {automountServiceAccountToken: false, nodeSelector: {a.test/none: x}, containers: [{name: c, image: "i:1"}]}}
- {apiVersion: apps/v1, kind: Deployment, spec: &workload {replicas: 0, selector: &selector {matchLabels: {app: a}}, template: &template {metadata: {labels: {app: a}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: ReplicaSet, spec: *workload}
- {apiVersion: apps/v1, kind: StatefulSet, spec: {<<: *workload, volumeClaimTemplates: [{metadata: {name: data}, spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
- {apiVersion: apps/v1, kind: DaemonSet, spec: {selector: *selector, template: *template}}
- {apiVersion: v1, kind: ReplicationController, spec: {replicas: 0, template: *template}}
- {apiVersion: batch/v1, kind: Job, spec: &job {template: {spec: {<<: *pod, restartPolicy: Never}}}}
- {apiVersion: batch/v1, kind: CronJob, spec: {schedule: 0 3 1 1 *, jobTemplate: {spec: *job}}}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: x}}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {selector: *selector}}
- {apiVersion: v1, kind: Service, spec: {selector: {app: none}, ports: [{port: 8080}]}}
- {apiVersion: v1, kind: Endpoints, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}]}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {rules: [{host: a.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: a.test/b}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: *selector}}
- {apiVersion: v1, kind: ConfigMap, data: {a: b}}
- {apiVersion: v1, kind: Secret, data: {a: Yg==}}
- {apiVersion: v1, kind: ServiceAccount}
- {apiVersion: v1, kind: PersistentVolumeClaim, spec: *claim}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: a.test}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, rules: &rules [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, rules: *rules}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: &view {kind: ClusterRole, name: view}, subjects: [{kind: ServiceAccount, name: x}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, roleRef: *view, subjects: [{kind: User, name: x}]}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: x}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, value: 1}
- {apiVersion: v1, kind: LimitRange, spec: {limits: [{type: Container, max: {memory: 64Gi}}]}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  webhooks: &hooks
    - name: a.b.test
      sideEffects: None
      admissionReviewVersions: [v1]
      clientConfig: {service: {namespace: x, name: z}}
      rules: &nothing [{apiGroups: [none.test], apiVersions: [v1], operations: [CREATE], resources: [things]}]
- {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, webhooks: *hooks}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, spec: {matchConstraints: {resourceRules: *nothing}, validations: [{expression: "true"}]}}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, spec: {policyName: none, validationActions: [Deny], matchResources: {resourceRules: *nothing}}}
