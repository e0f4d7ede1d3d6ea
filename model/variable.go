package model

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// Limits of a variable. The size is that of all keys and values together.
const (
	MaxVariableBytes = 1 << 20
	MaxVariablePath  = 128
)

// Limits of a variable's history. The newest previous value is kept whatever its size.
const (
	MaxPreviousValues     = 10
	MaxPreviousValueBytes = 2 << 20 // total size of all previous values
)

// RegistryLogins is the variable path prefix, in the default namespace, under which registry logins are stored.
// Only management tokens can access it.
const RegistryLogins = "steppe/registries/"

// Variable is a set of key-value items stored under a path. Times are unix nanoseconds.
type Variable struct {
	Namespace   string
	Path        string
	CreateIndex uint64
	ModifyIndex uint64
	CreateTime  int64
	ModifyTime  int64
	Items       map[string]string `json:",omitempty"`
	// Lock is set in requests and responses only. The state keeps a HeldLock beside the variable.
	Lock *VariableLock `msg:",omitempty" json:",omitempty"`
}

// SealedVariable is an encrypted variable as the log and the state hold it: Items is nil, and Data is their
// ciphertext.
type SealedVariable struct {
	Variable
	KeyID string
	Data  []byte
	// Previous are the values that it had before, newest first.
	Previous []SealedValue `msg:",omitempty" json:",omitempty"`
}

// SealedValue is an earlier encrypted value of a variable, written at ModifyIndex.
type SealedValue struct {
	ModifyIndex uint64
	ModifyTime  int64
	Data        []byte
	// KeyID is set if the key is not that of the present value, as during a rotation.
	KeyID string `msg:",omitempty" json:",omitempty"`
}

// History returns the current and the previous versions of the variable, newest first.
func (v *SealedVariable) History() []*SealedVariable {
	all := []*SealedVariable{v}
	for _, value := range v.Previous {
		old := &SealedVariable{Variable: v.Variable, KeyID: cmp.Or(value.KeyID, v.KeyID), Data: value.Data}
		old.ModifyIndex = value.ModifyIndex
		old.ModifyTime = value.ModifyTime
		all = append(all, old)
	}
	return all
}

// ValuesToKeep returns the previous values that remain when the present one is replaced.
func (v *SealedVariable) ValuesToKeep() []SealedValue {
	kept := []SealedValue{{ModifyIndex: v.ModifyIndex, ModifyTime: v.ModifyTime, Data: v.Data}}
	size := len(v.Data)
	for _, value := range v.Previous {
		size += len(value.Data)
		if len(kept) == MaxPreviousValues || size > MaxPreviousValueBytes {
			break
		}
		kept = append(kept, value)
	}
	return kept
}

// VariableKey names the key that encrypts all variables. The key itself is never in the state.
type VariableKey struct{ ID string }

// FormerKeys names the keys of variables that rotations have replaced.
type FormerKeys struct {
	IDs []string
	// Roots are the keys from which the authorities of the Kubernetes API have been derived, oldest first. Only a theft adds
	// one, at RootIndex, because pods read their authority once.
	Roots     []string
	RootIndex uint64
}

// NonceBytes is the length of the random nonce with which a ciphertext begins.
const NonceBytes = 12

// SameSecret reports whether two ciphertexts come from the same write. A rotation changes all of one but its nonce.
func SameSecret(a, b []byte) bool {
	n := min(len(a), NonceBytes)
	return len(a) == len(b) && slices.Equal(a[:n], b[:n])
}

var variablePath = lazy.Regexp(`^[a-zA-Z0-9_~./-]+$`)

// ValidateVariablePath refuses a path that no variable can have.
func ValidateVariablePath(path string) error {
	parts := strings.Split(path, "/")
	switch {
	case path == "":
		return Errorf(CodeInvalid, "missing variable path")
	case len(path) > MaxVariablePath && !isKubernetesStore(parts):
		return Errorf(CodeInvalid, "invalid path: it has %d bytes, and the limit is %d", len(path), MaxVariablePath)
	case !variablePath().MatchString(path):
		return Errorf(CodeInvalid, "invalid path %q: use letters, digits and - _ ~ . /", path)
	case slices.ContainsFunc(parts, func(p string) bool { return p == "" || p == "." || p == ".." }):
		return Errorf(CodeInvalid, `invalid path %q: no part between slashes may be empty, "." or ".."`, path)
	case parts[0] != "nomad", len(parts) > 1 && parts[1] == "jobs", len(parts) == 3 && parts[1] == "job-templates":
		return nil
	}
	return Errorf(CodeInvalid, `invalid path %q: "nomad" is reserved, except for nomad/jobs, what is below that, and nomad/job-templates/NAME`, path)
}

// isKubernetesStore reports whether the parts of a path stand for a ConfigMap or Secret, whose name may be longer than other paths.
func isKubernetesStore(parts []string) bool {
	const maxName = 253
	return len(parts) == 2 && (parts[0] == "configmaps" || parts[0] == "secrets") && len(parts[1]) <= maxName
}

// Validate rejects a variable that cannot be stored. The error never contains an item's value.
func (v *Variable) Validate() error {
	if err := ValidateVariablePath(v.Path); err != nil {
		return err
	}
	size := 0
	for _, key := range seq.SortedKeys(v.Items) {
		if key == "" {
			return Errorf(CodeInvalid, "variable %q has an item without a key", v.Path)
		}
		if !utf8.ValidString(key) || !utf8.ValidString(v.Items[key]) {
			return Errorf(CodeInvalid, "variable %q: item %q is not UTF-8 text: convert it, or store it as base64 and use base64Decode in the template",
				v.Path, key)
		}
		size += len(key) + len(v.Items[key])
	}
	switch {
	case v.Namespace == AllNamespaces:
		return Errorf(CodeInvalid, `variable %q needs one namespace, not "*"`, v.Path)
	case len(v.Items) == 0 && v.Lock == nil:
		return Errorf(CodeInvalid, "variable missing required Items object: give %q at least one key and value", v.Path)
	case size > MaxVariableBytes:
		return Errorf(CodeInvalid, "variable %q has %d bytes, and the limit is %d (1 MiB): split it, or use an artifact", v.Path, size, MaxVariableBytes)
	case strings.HasPrefix(v.Path, RegistryLogins) && (v.Namespace != DefaultNamespace || v.Items["username"] == "" || v.Items["password"] == ""):
		return Errorf(CodeInvalid, "%s is reserved for registry logins, with a username and a password in the default namespace: use steppe registry login",
			RegistryLogins)
	}
	return nil
}

// hostInPath replaces the characters of a registry host that are not allowed in a variable path. The replacements never occur
// in hosts, so different hosts get different paths.
var hostInPath = strings.NewReplacer(":", "~", "[", "_", "]", "_")

// RegistryLoginPath returns the path of the login for a registry, "host[:port]".
func RegistryLoginPath(host string) string {
	return RegistryLogins + hostInPath.Replace(strings.ToLower(host))
}
