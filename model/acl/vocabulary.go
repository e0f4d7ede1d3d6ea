package acl

import (
	"slices"
	"strings"
)

// Each of these capabilities allows one of the actions that SubmitJob allows.
const (
	RegisterJob               Capability = "register-job"
	RevertJob                 Capability = "revert-job"
	DeregisterJob             Capability = "deregister-job"
	PurgeJob                  Capability = "purge-job"
	EvaluateJob               Capability = "evaluate-job"
	PlanJob                   Capability = "plan-job"
	TagJobVersion             Capability = "tag-job-version"
	StableJob                 Capability = "stable-job"
	ForcePeriodicJob          Capability = "force-periodic-job"
	FailDeployment            Capability = "fail-deployment"
	PauseDeployment           Capability = "pause-deployment"
	PromoteDeployment         Capability = "promote-deployment"
	SetAllocHealthDeployment  Capability = "set-alloc-health-deployment"
	GCAllocation              Capability = "gc-allocation"
	DeleteServiceRegistration Capability = "delete-service-registration"
)

// UndoableOnly grants nothing. A token that has it, in any namespace, is refused whatever could not be undone.
const UndoableOnly Capability = "undoable-only"

// Capabilities for CSI and NFS volumes.
const (
	CSIListVolume     Capability = "csi-list-volume"
	CSIReadVolume     Capability = "csi-read-volume"
	CSIWriteVolume    Capability = "csi-write-volume"
	CSIMountVolume    Capability = "csi-mount-volume"
	CSIRegisterPlugin Capability = "csi-register-plugin"
)

// Each of these allows one operator action that otherwise needs a management token.
const (
	SnapshotSave  Capability = "snapshot-save"
	KeyringRotate Capability = "keyring-rotate"
	KeyringDelete Capability = "keyring-delete"
)

//msgp:ignore Vocabulary

// Vocabulary lists the values that a policy may use for one resource.
type Vocabulary struct {
	// Policies maps the values of the policy attribute, such as "read", to the capabilities they grant.
	Policies map[string][]Capability
	// Capabilities may be listed one by one.
	Capabilities []Capability
	implies      map[Capability][]Capability
}

// Expand returns the given capabilities together with those that they imply.
func (v Vocabulary) Expand(all []Capability) []Capability {
	all = slices.Clone(all)
	for i := 0; i < len(all); i++ {
		all = append(all, v.implies[all[i]]...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func words(text string) (out []Capability) {
	for word := range strings.FieldsSeq(text) {
		out = append(out, Capability(word))
	}
	return out
}

const (
	scalingReads    = " list-scaling-policies read-scaling-policy read-job-scaling"
	namespaceReads  = " list-jobs parse-job read-job csi-list-volume csi-read-volume host-volume-read" + scalingReads
	namespaceWrites = namespaceReads + ` submit-job dispatch-job scale-job read-logs read-fs alloc-exec alloc-lifecycle
		csi-write-volume csi-mount-volume host-volume-create submit-recommendation`
	submitParts = ` register-job revert-job deregister-job purge-job evaluate-job plan-job tag-job-version stable-job
		force-periodic-job fail-deployment pause-deployment promote-deployment unblock-deployment cancel-deployment
		set-alloc-health-deployment gc-allocation pause-allocation delete-service-registration`
)

var readWrite = map[string][]Capability{"deny": {Deny}, "read": {Read}, "write": {Read, Write}}

// Vocabularies holds the vocabulary of every resource. Capabilities for features that Steppe lacks are accepted but
// grant nothing.
var Vocabularies = map[Resource]Vocabulary{
	Namespace: {
		Policies: map[string][]Capability{
			"deny": {Deny}, "read": words(namespaceReads), "write": words(namespaceWrites), "scale": words("scale-job" + scalingReads),
		},
		Capabilities: words(`deny read-services read-crashes alloc-node-exec csi-register-plugin host-volume-register host-volume-write
			host-volume-delete sentinel-override undoable-only` + namespaceWrites + submitParts),
		implies: map[Capability][]Capability{
			ReadJob: {ReadServices}, ReadFS: {ReadLogs}, SubmitJob: {ParseJob},
			"host-volume-write": {HostVolumeRegister, HostVolumeDelete}, HostVolumeRegister: {HostVolumeCreate}, HostVolumeCreate: {HostVolumeRead},
		},
	},
	Variables: {Capabilities: []Capability{Deny, List, Read, Write, Destroy}, implies: map[Capability][]Capability{Read: {List}}},
	HostVolume: {
		Policies:     map[string][]Capability{"deny": {Deny}, "read": {MountReadOnly}, "write": {MountReadWrite}},
		Capabilities: []Capability{Deny, MountReadOnly, MountReadWrite},
		implies:      map[Capability][]Capability{MountReadWrite: {MountReadOnly}},
	},
	NodePool: {
		Policies:     map[string][]Capability{"deny": {Deny}, "read": {Read}, "write": {Read, Write, Delete}},
		Capabilities: []Capability{Deny, Read, Write, Delete},
	},
	Node:     {Policies: readWrite},
	Agent:    {Policies: readWrite},
	Quota:    {Policies: readWrite},
	Operator: {Policies: readWrite, Capabilities: words("deny snapshot-save license-read keyring-read keyring-rotate keyring-delete")},
	Plugin:   {Policies: map[string][]Capability{"deny": {Deny}, "list": {List}, "read": {List, Read}, "write": {List, Read, Write}}},
}
