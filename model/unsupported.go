package model

import (
	"reflect"
	"strings"
	"time"
)

// Every attribute of a job is either acted on, stored or rejected; nothing is silently ignored. The two tables
// below say which, and a test checks that every field is in exactly one of them. To support a field, move it from
// refusals to supported.

// supported lists, by block, the fields that this version implements, or stores because they are descriptive (meta, ui) or set
// by the server (status, indexes). Package rules validates the parts of a connect block.
var supported = map[string]string{
	"Job": `Region Namespace ID Name Type Priority Datacenters NodePool Constraints Affinities Spreads TaskGroups Update Periodic
		ParameterizedJob Reschedule Migrate Meta UI DependsOn DisruptionBudget
		Stop ParentID Dispatched DispatchIdempotencyToken Payload NomadTokenID Status StatusDescription Stable
		Version SubmitTime CreateIndex ModifyIndex JobModifyIndex VersionTag Confined Idle Settings ActsFor Multiregion`,
	"Multiregion":            "Strategy Regions Rollout",
	"MultiregionStrategy":    "MaxParallel OnFailure",
	"MultiregionRegion":      "Name Count Datacenters NodePool Meta",
	"Setting":                "Group Task Kind Name File Secret Harmless Database Port PortGiven Own Build Inherited Part Sourced",
	"ActsFor":                "Job Services",
	"JobUIConfig":            "Description Links",
	"JobUILink":              "Label URL",
	"JobVersionTag":          "Name Description TaggedTime",
	"PeriodicConfig":         "Enabled Spec Specs SpecType ProhibitOverlap TimeZone CatchUp",
	"ParameterizedJobConfig": "Payload MetaRequired MetaOptional",
	"DispatchPayloadConfig":  "File",
	"TaskGroup": `Name Count Constraints Affinities Spreads Tasks RestartPolicy ReschedulePolicy EphemeralDisk Update Migrate Stateful Networks Meta Services
		ShutdownDelay MaxRunDuration Disconnect StopAfterClientDisconnect MaxClientDisconnect PreventRescheduleOnLost DependsOn Gang
		DisruptionBudget Scaling Volumes Consul Completion Tolerations PodAffinities
		NetworkPolicy OnSuccess Uses Offers`,
	"Use":                "Name Namespace Variable Parts",
	"Offer":              "Name Namespaces Variables",
	"NetworkPolicy":      "Inbound Outbound",
	"NetworkRules":       "Allow",
	"NetworkRule":        "Namespace NamespaceLabels Job Group Service Labels CIDR Except Ports",
	"ScalingPolicy":      "ID Namespace Type Target Policy Min Max Enabled CreateIndex ModifyIndex CPU Memory Requests InFlight Metrics Schedules Up Down",
	"ScalingMetric":      "Name Percent Average Value Task Port Path Labels Query",
	"ScalingSchedule":    "Days From To TimeZone Min",
	"ScalingPace":        "Window Tolerance Limits Select",
	"ScalingLimit":       "Instances Percent Per",
	"DisconnectStrategy": "LostAfter StopOnClientAfter Replace Reconcile",
	"Dependency":         "Name Job Namespace Group Condition",
	"Completion":         "Parallelism FailAfter SucceedAfter SuccessIndexes FinalExitCodes",
	"PodAffinity":        "Labels Attribute Avoid Weight",
	"Toleration":         "Key Value Effect EvictAfter",
	"GangConfig":         "MaxPartial",
	"Budget":             "MaxUnavailable MinAvailable",
	"Constraint":         "LTarget RTarget Operand",
	"Affinity":           "LTarget RTarget Operand Weight",
	"Spread":             "Attribute Weight SpreadTarget",
	"SpreadTarget":       "Value Percent",
	"UpdateStrategy":     "Stagger MaxParallel HealthCheck MinHealthyTime HealthyDeadline ProgressDeadline Canary AutoRevert AutoPromote Order OnDelete",
	"MigrateStrategy":    "MaxParallel MinHealthyTime HealthyDeadline",
	"StatefulConfig":     "Ordered Partition ShrinkWhenHealthy OnDelete SelfReplicating",
	"RestartPolicy":      "Interval Attempts Delay Mode RenderTemplates MaxDelay",
	"ReschedulePolicy":   "Attempts Interval Delay DelayFunction MaxDelay Unlimited",
	"EphemeralDisk":      "SizeMB Sticky Migrate",
	"VolumeRequest": "Name Type Source ReadOnly Sticky AccessMode AttachmentMode MountOptions PerAlloc Create PluginID " +
		"SizeMB NFS Parameters SecretsFrom CloneID Backup BeforeBackup MaxPause Standby StandbyInterval AutoPromote",
	"TaskCSIPluginConfig": "ID Type MountDir StagePublishBaseDir HealthTimeout",
	"CSIMountOptions":     "FSType MountFlags",
	"VolumeMount":         "Volume Destination ReadOnly PropagationMode SELinuxLabel",
	"NetworkResource":     "ReservedPorts DynamicPorts MBits Hostname DNS CNI",
	"CNIConfig":           "Args",
	"DNSConfig":           "Servers Searches Options Direct",
	"Port":                "Label Value To HostNetwork IgnoreCollision Protocol Family",
	"Task": `Name Driver User VolumeMounts Lifecycle Config Constraints Affinities Env Services Resources RestartPolicy DispatchPayload Meta
		KillTimeout LogConfig PostStart StartupCheck PreStop FailsAlone ImageCheck
		Leader ShutdownDelay KillSignal Identity Identities Artifacts Templates Vault Consul ScalingPolicies Actions CSIPluginConfig`,
	"ImageCheck": "Interval Timeout StartPeriod Retries Enforce",
	"TaskHook":   "Command Args Port Path Protocol Host Header Sleep",
	"Action":     "Name Command Args",
	"Template": "SourcePath DestPath EmbeddedTmpl ChangeMode ChangeScript ChangeSignal Once Splay " +
		"Perms Uid Gid LeftDelim RightDelim Envvars VaultGrace Wait ErrMissingKey Directory",
	"ChangeScript":     "Command Args Timeout FailOnError RunOnFirstRender",
	"WaitConfig":       "Min Max",
	"Vault":            "Policies Role Namespace Cluster Env DisableFile ChangeMode ChangeSignal AllowTokenExpiration",
	"TaskArtifact":     "GetterSource GetterOptions GetterHeaders GetterMode GetterInsecure RelativeDest Chown",
	"WorkloadIdentity": "Name Audience ChangeMode ChangeSignal Env File Filepath TTL Kubernetes ServiceAccount",
	"TaskLifecycle":    "Hook Sidecar",
	"Resources":        "CPU Cores MemoryMB DiskMB Devices NUMA Networks IOPS SecretsMB CPULimit DiskMBps NetworkMbits",
	"NUMAResource":     "Affinity",
	"RequestedDevice":  "Name Count Constraints Affinities",
	"LogConfig":        "MaxFiles MaxFileSizeMB Disabled",
	"Service": `Name Tags CanaryTags EnableTagOverride PortLabel AddressMode Address Checks CheckRestart Meta CanaryMeta
		TaggedAddresses TaskName OnUpdate Weights Provider Connect VirtualPort Headless PreferLocal NodePort Failover Routes`,
	"Route": `Hosts Path Exact MatchHeaders Weight StripPrefix Rewrite Redirect RequestHeaders ResponseHeaders Closed Allow BasicAuth ForwardAuth RateLimit
		MaxBodyBytes StickyCookie Canary Protocol TLSServerName Timeout Idle HTTPS Certificate Compress CORS Login`,
	"RouteLogin":       "Roles Open",
	"RouteCORS":        "Origins Methods Headers ExposeHeaders Credentials MaxAge",
	"RouteRedirect":    "To DropPath Status",
	"RouteBasicAuth":   "Realm Users Variable",
	"RouteForwardAuth": "URL CopyHeaders",
	"RouteRateLimit":   "Requests Per Burst",
	"RouteCanary":      "Percent Header Value",
	"ServiceWeights":   "Passing Warning",
	"CheckRestart":     "Limit Grace IgnoreWarnings",
	"ServiceCheck": `Name Type Command Args Path Protocol PortLabel AddressMode Advertise Interval Timeout InitialStatus
		Notes TLSServerName TLSSkipVerify Header Method CheckRestart GRPCService GRPCUseTLS TaskName
		SuccessBeforePassing FailuresBeforeCritical FailuresBeforeWarning Body OnUpdate Expose InitialDelay`,
}

// refusal is one attribute that this version does not act on.
type refusal struct {
	field    string // Type.Field, or several
	accepted any    // accepted besides the zero value: a value or a func(reflect.Value) bool
	hint     string
}

// Hints that several entries of the table of refusals share.
const (
	useCatalogue = "Steppe has its own catalogue: announce addresses with service blocks"
	useSecrets   = "secrets are variables: a template block with env = true and nomadVar hands them to the task"
	useNetwork   = "ports choose among the node's networks with host_network: delete it"
	usePlain     = "delete it"
)

var refusals = []refusal{
	{field: "Job.AllAtOnce NUMAResource.Devices", hint: usePlain},
	{field: "Job.ConsulNamespace Task.Kind Service.Kind", hint: useCatalogue},
	{field: "Job.VaultNamespace Task.Secrets", hint: useSecrets},

	{field: "MigrateStrategy.HealthCheck", accepted: notManual, hint: "max_parallel and min_healthy_time work: delete it"},

	{field: "NetworkResource.Mode", accepted: knownNetwork, hint: `write mode = "bridge", "host", "none", "cni/NAME" or "plugin/NAME"`},
	{field: "NetworkResource.Device NetworkResource.CIDR NetworkResource.IP", hint: useNetwork},

	{field: "Task.Schedule WorkloadIdentity.ServiceName WorkloadIdentity.ExtraClaims", hint: usePlain},

	{field: "Resources.MemoryMaxMB", accepted: notNegative, hint: "write a limit in MB"},

	{field: "Service.Identity", hint: usePlain},
	{field: "Service.Cluster Consul.Cluster Consul.Namespace Consul.Partition", accepted: defaultCluster, hint: useCatalogue},
}

func knownNetwork(v reflect.Value) bool {
	kind, _ := SplitNetworkMode(v.String())
	return kind != "" || v.String() == NetworkHost || v.String() == NetworkBridge || v.String() == NetworkNone
}
func notManual(v reflect.Value) bool   { return v.String() != "manual" }
func notNegative(v reflect.Value) bool { return v.Int() >= 0 }

var refused = func() map[string]refusal {
	m := make(map[string]refusal, len(refusals))
	for _, r := range refusals {
		for f := range strings.FieldsSeq(r.field) {
			m[f] = r
		}
	}
	return m
}()

// Unsupported returns a problem for each setting of a canonical job that this version does not implement. Such a
// job is rejected at submission.
func Unsupported(j *Job) []Problem {
	w := &refuser{job: j}
	w.walk(reflect.ValueOf(j).Elem(), JobPath)
	return w.problems
}

// refuser walks a job looking for unsupported settings. It tracks inheritance, so that a problem in the job's
// update block is not reported again for each group.
type refuser struct {
	job      *Job
	group    *TaskGroup
	problems []Problem
}

func (w *refuser) walk(v reflect.Value, p Path) {
	if g, ok := v.Addr().Interface().(*TaskGroup); ok {
		w.group = g
	}
	t := v.Type()
	for i := range t.NumField() {
		fv := v.Field(i)
		if fv.IsZero() { // most are, and their names take longer than all the rest
			continue
		}
		f := t.Field(i)
		r, isRefused := refused[t.Name()+"."+f.Name]
		hasBlocks := fv.Kind() == reflect.Pointer || holdsBlocks(f.Type)
		if !isRefused && !hasBlocks || w.inherited(t, f, fv) {
			continue
		}
		name := AttributeName(t, f)
		if name == "" {
			name = snakeCase(f.Name)
		}
		switch {
		case !isRefused:
			w.descend(fv, p, name)
		case !r.accepts(fv):
			w.refuse(p, name, fv, r.hint)
		}
	}
}

func (w *refuser) inherited(t reflect.Type, f reflect.StructField, v reflect.Value) bool {
	var from any
	switch t.Name() + "." + f.Name {
	case "TaskGroup.Update":
		from = w.job.Update
	case "TaskGroup.Migrate":
		from = w.job.Migrate
	case "Task.RestartPolicy":
		from = w.group.RestartPolicy
	default:
		return false
	}
	return reflect.DeepEqual(v.Interface(), from)
}

// descend goes into the blocks of a supported field.
func (w *refuser) descend(v reflect.Value, p Path, name string) {
	switch {
	case v.Kind() == reflect.Pointer && v.Elem().Kind() == reflect.Struct:
		w.walk(v.Elem(), p.Attr(name))
	case v.Kind() == reflect.Slice && holdsBlocks(v.Type()):
		seen := map[string]int{}
		for i := range v.Len() {
			e := reflect.Indirect(v.Index(i))
			w.walk(e, elementPath(p, name, e, i, seen))
		}
	}
}

// elementPath returns the path of the i-th of several blocks.
func elementPath(p Path, name string, e reflect.Value, i int, seen map[string]int) Path {
	if e.Type() == reflect.TypeFor[Port]() {
		name = "port"
	}
	if label := LabelField(e.Type()); label != "" {
		return labelled(p, name, e.FieldByName(label).String(), seen)
	}
	return p.Index(name, i)
}

func (w *refuser) refuse(p Path, name string, v reflect.Value, hint string) {
	if len(w.problems) >= maxProblems {
		return
	}
	at := p.Attr(name)
	if v.Kind() == reflect.Slice && holdsBlocks(v.Type()) {
		at = elementPath(p, name, reflect.Indirect(v.Index(0)), 0, map[string]int{})
	} else if v.Kind() == reflect.Map && holdsBlocks(v.Type()) {
		keys := v.MapKeys()
		first := keys[0].String()
		for _, k := range keys {
			first = min(first, k.String())
		}
		at = p.Label(name, first)
	}
	w.problems = append(w.problems, Problem{
		Path: string(at), Message: strings.TrimSpace(name+shownValue(v)) + " is not supported by this version", Hint: hint,
	})
}

// shownValue formats the value of a scalar attribute for a message. It returns "" for blocks and other values.
func shownValue(v reflect.Value) string {
	switch {
	case v.Kind() == reflect.String:
		return " = \"" + shorten(v.String()) + "\""
	case v.Kind() == reflect.Bool:
		return " = true"
	case v.Type() == reflect.TypeFor[time.Duration]():
		return " = \"" + time.Duration(v.Int()).String() + "\""
	}
	return ""
}

func (r refusal) accepts(v reflect.Value) bool {
	switch a := r.accepted.(type) {
	case nil:
		return v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0 || v.Kind() == reflect.Map && v.Len() == 0
	case func(reflect.Value) bool:
		return a(v)
	default:
		return reflect.DeepEqual(v.Interface(), a)
	}
}
