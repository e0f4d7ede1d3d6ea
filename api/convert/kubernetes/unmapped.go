package kubernetes

import (
	"cmp"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
)

const (
	mapped  = convert.Mapped
	differs = convert.Differs
	dropped = convert.Dropped
	refused = convert.Refused

	// recorded is the single note for all server-set fields of an object, because kubectl get prints many of them.
	recorded             = "what the cluster recorded (status, uid, addresses and the like) is left out"
	noClientCertificates = "it may ask for client certificates, which the ingress does not check: delete it if the services are safe without"
	noRoles              = "no job file stands for it, and it takes effect only with kubectl or steppe apply"
)

// rule gives the note for fields that are not mapped. An entry name=value means that this value needs no note,
// because it matches Steppe's behaviour.
type rule struct {
	names   string
	verdict convert.Verdict
	text    string
}

const noSELinux = "it has no effect: containers get no SELinux label of their own"

var probeHost = []rule{{"host=localhost host=127.0.0.1", refused, "a check always connects to its own instance: delete the line"}}

// unmappedFields lists the manifest fields that are not converted, by the name of the Go struct that they would belong to.
var unmappedFields = map[string][]rule{
	"object": {
		{"status secrets", dropped, recorded},
		{"immutable=false", dropped, "a variable can always be changed"},
		{"imagePullSecrets", differs, "nodes pull with the cluster's logins: steppe registry login REGISTRY"},
	},
	"metadata": {{"uid resourceVersion generation creationTimestamp deletionTimestamp deletionGracePeriodSeconds " +
		"selfLink managedFields ownerReferences finalizers clusterName",
		dropped, recorded}},
	"namespaceSpec": {{"finalizers", dropped, recorded}},
	"workloadSpec": {
		{"revisionHistoryLimit=10", dropped, "the servers' job_tracked_versions says how many versions are kept"},
		{"ttlSecondsAfterFinished", dropped, lateRemoval},
		{"manualSelector=false templateGeneration podReplacementPolicy=TerminatingOrFailed", dropped, "the scheduler keeps track of a job's instances itself"},
		{"ordinals", refused, "ordinals begin at 0: delete it"},
		{"managedBy", refused, "Steppe's scheduler runs every Job: delete it"},
	},
	"cronSpec": {{"successfulJobsHistoryLimit=3 failedJobsHistoryLimit=1", mapped, "finished jobs beyond it are removed, and all after job_gc_threshold"}},
	"podSpec": {
		{"imagePullSecrets", differs, "nodes pull with the cluster's logins: steppe registry login REGISTRY"},
		{"priority=0 preemptionPolicy=PreemptLowerPriority", differs, "only priorityClassName gives the job a priority"},
		{"schedulerName=default-scheduler os overhead", dropped, "Steppe's scheduler places the pod on a Linux node"},
		{"ephemeralContainers", dropped, "kubectl debug adds them to a running pod"},
		{"resourceClaims", refused, "write resources for each container"},
		{"hostnameOverride", refused, "write the name as hostname"},
	},
	"container": {
		{"resizePolicy", dropped, "a change of resources replaces the instance"},
		{"restartPolicyRules", refused, "restarts do not depend on the exit code: delete it"},
	},
	"resources": {{"claims", refused, "ask for devices in limits, as in nvidia.com/gpu: 1"}},
	"hook":      {{"tcpSocket", refused, "Kubernetes does not run such a hook either: write exec, httpGet or sleep"}},
	"valueFrom": {{"fileKeyRef", refused, "have the container's command read the file"}},
	"fieldRef":  {{"apiVersion=v1", refused, "write v1"}},
	"probe":     {{"terminationGracePeriodSeconds", differs, "the pod's period applies"}},
	"httpGet":   probeHost,
	"tcpSocket": probeHost,
	"podSecurity": {
		{"fsGroupChangePolicy=OnRootMismatch", dropped, "a volume's files change only if its top directory does not have the group"},
		{"seLinuxOptions seLinuxChangePolicy", differs, noSELinux},
		{"supplementalGroupsPolicy=Merge", refused, "it would not be enforced: delete it"},
		{"windowsOptions", dropped, "nodes run Linux"},
	},
	"containerSecurity": {
		{"seLinuxOptions", differs, noSELinux},
		{"procMount=Default", refused, "it would not be enforced: delete it"},
		{"windowsOptions", dropped, "nodes run Linux"},
	},
	"volumeMount": {
		{"recursiveReadOnly=Disabled recursiveReadOnly=IfPossible", refused, "write IfPossible"},
	},
	"volume": {
		{"cephfs glusterfs iscsi rbd fc csi flexVolume azureFile", refused,
			"write persistentVolumeClaim, with the name of a CSI volume; or mount the storage on the nodes, and write hostPath"},
		{"awsElasticBlockStore azureDisk gcePersistentDisk cinder vsphereVolume portworxVolume photonPersistentDisk quobyte scaleIO storageos flocker",
			refused, "write persistentVolumeClaim, which is a CSI volume or a directory on a node"},
		{"gitRepo image", refused, "have an init container fill an emptyDir"},
	},
	"projection": {
		{"clusterTrustBundle podCertificate", refused, "put the certificates in a Secret"},
	},
	"claimTemplate": {{"apiVersion=v1 kind=PersistentVolumeClaim status", dropped, recorded}},
	"claimSpec": {
		{"volumeAttributesClassName", dropped, "a volume keeps the attributes that it was made with"},
	},
	"volumeSpec": {
		{"persistentVolumeReclaimPolicy=Retain", dropped, "volumes stay until steppe volume delete"},
		{"volumeAttributesClassName", dropped, "a volume keeps the attributes that it was made with"},
		{"volumeMode=Filesystem", refused, "volumes are directories: write Filesystem"},
		{"nodeAffinity", differs, "the volume is mounted on any node that has its plugin: constrain the pods instead"},
	},
	"csiSource": {{"nodeStageSecretRef nodePublishSecretRef nodeExpandSecretRef controllerPublishSecretRef controllerExpandSecretRef",
		differs, "add the Secret's keys and values to the volume's file, as secrets"}},
	"podTerm": {{"namespaceSelector matchLabelKeys mismatchLabelKeys", differs, "only pods of this namespace count, and those of all versions"}},
	"topologySpread": {{"minDomains=1 matchLabelKeys nodeAffinityPolicy=Honor nodeTaintsPolicy",
		dropped, "instances are spread over the nodes that may run them"}},
	"serviceSpec": {
		{"clusterIPs healthCheckNodePort", dropped, recorded},
		{"ipFamilies=IPv4 ipFamilyPolicy=SingleStack ipFamilyPolicy=PreferDualStack", refused, "services are IPv4 only: delete it"},
		{"sessionAffinityConfig", dropped, "no client is tied to an instance for a set time"},
		{"allocateLoadBalancerNodePorts loadBalancerIP", dropped, "every node opens the port, at its own address"},
		{"externalIPs", refused, "write type: LoadBalancer, which opens the port on every node"},
	},
	"servicePort":    {{"appProtocol", dropped, "connections are forwarded regardless of their protocol"}},
	"ingressBackend": {{"resource", refused, "a route leads to a Service: name one"}},
	"gatewaySpec": {
		{"addresses infrastructure allowedListeners", differs, "every node listens, at the address that its agent's client.ingress block gives"},
		{"tls backendTLS", refused, noClientCertificates},
	},
	"listener": {{"allowedRoutes", dropped, "every namespace can have routes, and a host belongs to the first that uses it"}},
	"listenerTLS": {
		{"mode=Terminate", differs, "TLS is not passed through: give the Service type: LoadBalancer"},
		{"options frontendValidation", refused, noClientCertificates},
	},
	"httpRule": {
		{"retry", differs, "only a request whose connection fails is tried again"},
		{"sessionPersistence", refused, "write an Ingress with affinity: cookie, or delete it"},
	},
	"httpMatch":  {{"method queryParams", refused, "routes match hosts, paths and headers: delete it, and let the service decide"}},
	"httpFilter": {{"requestMirror extensionRef cors externalAuth", dropped, "it belongs to a filter that is not supported"}},
	"budgetSpec": {{"unhealthyPodEvictionPolicy=AlwaysAllow", differs, "an unhealthy instance may always be evicted"}},
}

var unmappedKinds = []rule{
	{"Role ClusterRole", dropped, noRoles},
	{"RoleBinding ClusterRoleBinding", differs, noRoles + "; the application may need it, such as for discovery"},
	{"CustomResourceDefinition APIService MutatingWebhookConfiguration ValidatingWebhookConfiguration", refused,
		"no job file stands for it: use kubectl, or steppe apply"},
	{"RuntimeClass", mapped, "the pods of these files that name it run under its handler"},
	{"PriorityClass", mapped, "the pods of these files that name it get a priority from its value"},
	{"StorageClass PodSecurityPolicy PodTemplate ControllerRevision Event Node Lease",
		dropped, "it describes the Kubernetes cluster and runs nothing"},
	{"Endpoints EndpointSlice", dropped, "a service's instances come from its selector"},
	{"ServiceMonitor PodMonitor PrometheusRule", dropped, "Prometheus finds services with nomad_sd_configs"},
	{"IngressClass", dropped, "an Ingress of these files that has this class is left to its controller"},
	{"GatewayClass", dropped, "the ingress of every node serves the routes, and needs no class"},
	{"ReferenceGrant", dropped, "a route uses only the Services and Secrets of its own namespace"},
	{"Issuer ClusterIssuer ManagedCertificate", differs,
		"the cluster gets the certificates of all routes, once steppe ingress set -email ADDRESS has turned that on"},
	{"Certificate", differs, "the cluster gets a certificate for each host of a route, and writes no Secret: a pod that mounts it needs one of your own"},
	{"GRPCRoute Route IngressRoute HTTPProxy VirtualService", refused,
		"only Ingress and HTTPRoute become routes: write one of these; for gRPC, give the Service's port appProtocol: kubernetes.io/h2c"},
	{"TCPRoute TLSRoute UDPRoute IngressRouteTCP IngressRouteUDP", refused,
		"the ingress speaks only HTTP: delete this object, and give the Service type: LoadBalancer"},
	{"VerticalPodAutoscaler", refused,
		"resources are not changed automatically: delete this object; steppe job status says when a job asks for too much or too little"},
	{"ScaledObject ScaledJob", refused, "there is no KEDA: write a HorizontalPodAutoscaler with an External metric, or a query in a job file's scaling block"},
	{policyKind, refused, "every instance can reach every service while the cluster's network is off: " + convert.EnableNetwork + ", or delete this object"},
	{"PersistentVolume", refused, "only those with nfs or csi are converted, and the claim gets a new directory: " +
		"delete this object; for existing data, give an agent a host_volume of the claim's name"},
	{"ResourceQuota", refused, "delete this object, and use steppe quota apply"},
	{"LimitRange", refused, "delete this object, and write resources for each container"},
	{"Kustomization Component", refused, "render it first: kubectl kustomize DIR | steppe apply -"},
}

// harmless reports whether the application can run without this object of an unsupported kind, and adds a note if
// so.
func (d *document) harmless() bool {
	spec := child(d.node, "spec")
	switch dir := cmp.Or(child(spec, "hostPath", "path").Value, child(spec, "local", "path").Value); {
	case d.Kind == "PersistentVolume" && dir != "":
		d.note(0, differs,
			"its claim gets a new directory; to use the files of %s, write client { host_volume \"CLAIM\" { path = %[1]q } } in the agent's file", dir)
		if child(d.node, "metadata", "annotations", "pv.beta.kubernetes.io/gid").Value != "" {
			d.note(0, differs, "pv.beta.kubernetes.io/gid has no effect: give the pods that group in supplementalGroups")
		}
	case d.Kind == policyKind && admitsEveryPeer(spec):
		d.note(0, differs, "it admits every peer, and the pods' other ports are open to all too")
	case d.Kind == "Kustomization" && d.listsTheSources():
		d.note(0, dropped, "it only lists the files that are read anyway")
	default:
		return false
	}
	return true
}

// admitsEveryPeer recognizes the default NetworkPolicy of Helm charts, which allows all ingress and all egress.
func admitsEveryPeer(spec *yaml.Node) bool {
	has := func(n *yaml.Node, key string) bool { return len(child(n, key).Content) > 0 }
	some := func(key string, is func(*yaml.Node) bool) bool {
		return slices.ContainsFunc(child(spec, key).Content, is)
	}
	limitsEgress := has(spec, "egress") || some("policyTypes", func(n *yaml.Node) bool { return resolve(n).Value == "Egress" })
	// A rule that limits ports to the application's own pods is not counted as a restriction; only namespace and
	// IP selectors are.
	limitsPeers := func(n *yaml.Node) bool {
		return slices.ContainsFunc(child(n, "from").Content, func(peer *yaml.Node) bool { return has(peer, "namespaceSelector") || has(peer, "ipBlock") })
	}
	return some("ingress", func(n *yaml.Node) bool { return !has(n, "from") }) && !some("ingress", limitsPeers) &&
		(!limitsEgress || some("egress", func(n *yaml.Node) bool { return !has(n, "to") && !has(n, "ports") }))
}

// listsTheSources reports whether a kustomization names exactly the other files, and changes nothing.
func (d *document) listsTheSources() bool {
	listed := []string{filepath.Clean(d.place.File)}
	for _, n := range child(d.node, "resources").Content {
		listed = append(listed, filepath.Join(filepath.Dir(d.place.File), n.Value))
	}
	slices.Sort(listed)
	return slices.Equal(listed, slices.Sorted(slices.Values(d.all.files))) &&
		!slices.ContainsFunc(pairs(d.node), func(p pair) bool { return !hasWord("apiVersion kind metadata resources", p.key.Value) })
}
