// Package kinds is the table of everything that a user sets up. A kind's type is its block in a file, its JSON, its page in the
// manual, and the unit in which plans compare and export writes.
//
// Contract and invariants:
//
//   - An attribute is a field with a json tag, whose name is that of the command's option, and a doc tag.
//   - An attribute that is left out has its default, which is its value in Kind.New. A Tree has no defaults.
//   - Only a Secret and a Mixed attribute may have sealed values, and no Field has the value of a Secret.
//
// Package declare has each kind's rights and admission.
//
// Example:
//
//	kind := kinds.Named("namespace")
//	spec, err := kind.Decode([]byte(`{"quota": "small"}`))
//	fields := kind.Diff(kind.New(), spec)
package kinds

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Scope says what identifies an object of a kind.
type Scope uint8

// The scopes.
const (
	// Cluster is for objects that have a name.
	Cluster Scope = iota
	// Namespaced is for objects that have a name within a namespace.
	Namespaced
	// Single is for settings, which a cluster has once.
	Single
)

// Kind is a row of the table.
type Kind struct {
	// Name is the type of the kind's block.
	Name  string
	Scope Scope
	// About says in a sentence what an object is for.
	About string
	// File is the name of the file in which export collects the objects. Without it, each has its own.
	File string
	// New returns a pointer to the kind's type, with the defaults.
	New func() any
}

func zero[T any]() any { return new(T) }

// The names of the kinds. Jobs have the language of package jobspec instead of a row.
const (
	KindSet           = "set"
	KindQuota         = "quota"
	KindNodePool      = "node_pool"
	KindNode          = "node"
	KindNamespace     = "namespace"
	KindPolicy        = "policy"
	KindRole          = "role"
	KindAuthMethod    = "auth_method"
	KindScheduler     = "scheduler"
	KindIngress       = "ingress"
	KindZone          = "dns"
	KindRegistry      = "registry"
	KindReceiver      = "receiver"
	KindBackup        = "backup"
	KindRebootWindow  = "reboot_window"
	KindVariable      = "var"
	KindNetworkPolicy = "network_policy"
	KindDatabase      = "database"
	KindVolume        = "volume"
	KindApp           = "app"
	KindJob           = "job"
)

// All is the table. A kind refers only to those before it, so this is the order of a change.
var All = []*Kind{
	{KindSet, Namespaced, "Names the files of a directory. What they have declared before, and no longer do, is what -prune removes.", "set", zero[Set]},
	{KindQuota, Cluster, "Limits what the namespaces with this quota may ask for together.", "quotas", zero[Quota]},
	{KindNodePool, Cluster, "Gives a group of nodes its own settings.", "node-pools", zero[NodePool]},
	{KindNode, Cluster, "Gives the machine of this name its pool and its labels.", "nodes", zero[Node]},
	{KindNamespace, Cluster, "Keeps a team's apps apart from others, and sets the rules for them.", "namespace", zero[Namespace]},
	{KindPolicy, Cluster, "A set of rights, for tokens, roles or tasks.", "access", zero[Policy]},
	{KindRole, Cluster, "A set of policies.", "access", zero[Role]},
	{KindAuthMethod, Cluster, "Lets the users of an identity provider log in, with the rights of its binding rules.", "access", newAuthMethod},
	{KindScheduler, Single, "How instances are placed.", "settings", newScheduler},
	{KindIngress, Single, "How routes are served, and where their certificates come from.", "settings", zero[Ingress]},
	{KindZone, Cluster, "A DNS zone whose records the cluster keeps. Its name is the domain.", "dns", zero[Zone]},
	{KindRegistry, Cluster, "The login with which all nodes pull from a registry. Its name is the host.", "registries", zero[Registry]},
	{KindReceiver, Cluster, "Gets alerts, or a heartbeat.", "alerts", zero[Receiver]},
	{KindBackup, Single, "When backups are made, and how long they are kept.", "settings", newBackup},
	{KindRebootWindow, Single, "When machines that need a reboot get one.", "settings", zero[RebootWindow]},
	{KindVariable, Namespaced, "Encrypted values for templates. Its name is the path.", "variables", zero[Variable]},
	{KindNetworkPolicy, Namespaced, "Says who may connect to some instances, and to whom they may.", "network-policies", zero[NetworkPolicy]},
	{KindDatabase, Namespaced, "A database with its volume and password.", "databases", zero[Database]},
	{KindVolume, Namespaced, "A volume that no job creates, or the settings of one that a job does.", "volumes", zero[Volume]},
	{KindApp, Namespaced, "An app with all of its settings. It runs an image, a repository's code, or jobs of other files.", "", zero[App]},
}

// Named returns a kind, or nil.
func Named(name string) *Kind {
	return seq.Find(slices.Values(All), func(k *Kind) bool { return k.Name == name })
}

// Set has no attributes but its name and namespace.
type Set struct{}

// Object is one block of a file.
type Object struct {
	Key
	// Spec is the JSON of its attributes.
	Spec json.RawMessage
	// From is the file and line of the block, with which errors begin. In an export, it is the Name of the File that has had it.
	From string `json:",omitempty"`
}

// File is the text of a file with blocks.
type File struct {
	// Name is its path from the folder of its set's block, with slashes. Without a set, it is the last part of that.
	Name string
	// From is the path with which the From of its blocks begins.
	From string `json:",omitempty"`
	// Namespace, in an export, is that of the blocks which name none.
	Namespace string `json:",omitempty"`
	// Text is empty for a job's own file, which is stored with the job.
	Text string `json:",omitempty"`
	// Secrets, in a Source, are the parts of the text that must be sealed.
	Secrets []apps.Span `json:",omitempty"`
	// Objects, in an export, are those of a Kubernetes file.
	Objects []Key `json:",omitempty"`
}

// Compare orders keys as a change takes them.
func Compare(a, b Key) int {
	return cmp.Or(cmp.Compare(rank(a.Kind), rank(b.Kind)), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

func rank(kind string) int {
	if i := slices.IndexFunc(All, func(k *Kind) bool { return k.Name == kind }); i >= 0 {
		return i
	}
	return len(All)
}

// maxName is above the limits of all kinds, which their admission has.
const maxName = 512

// Check refuses a key that does not fit its kind.
func (k *Kind) Check(key Key) error {
	switch {
	case (key.Name == "") != (k.Scope == Single):
		return model.Errorf(model.CodeInvalid, "the settings of the whole cluster have no name, and everything else needs one")
	case (key.Namespace != "") != (k.Scope == Namespaced), key.Namespace == model.AllNamespaces:
		return model.Errorf(model.CodeInvalid, "the namespace %.80q does not fit the kind %s", key.Namespace, k.Name)
	case len(key.Name)+len(key.Namespace) > maxName || strings.ContainsRune(key.Name+key.Namespace, 0):
		return model.Errorf(model.CodeInvalid, "a name has at most %d bytes of text", maxName)
	}
	return nil
}

// Decode reads the JSON of an object's attributes into the kind's type.
func (k *Kind) Decode(data []byte) (any, error) {
	spec := k.New()
	if len(data) == 0 {
		return spec, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(spec); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%s", strings.TrimPrefix(err.Error(), "json: "))
	}
	if err := k.Block().check(reflect.ValueOf(spec).Elem()); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if err := checkVariables(spec); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	return spec, nil
}

// Encode returns the JSON of the attributes that differ from their defaults.
func (k *Kind) Encode(spec any) json.RawMessage {
	data, _ := json.Marshal(k.Tree(spec)) // a tree has only what JSON has
	return data
}
