package kinds

// This file has what the cluster keeps of Compose and Kubernetes files. Their sender converts them, so they have no row in the table.

import (
	"encoding/json"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/apps"
)

// KindCompose is the Kind of a Compose project, whose Name is its app's.
const KindCompose = "compose"

// MaxSourceBytes limits the texts of a Source. Larger files are applied, and export makes them anew.
const MaxSourceBytes = 256 << 10

// IsManifest reports whether the key is a Kubernetes object's. Only their kinds begin with a capital.
func (k Key) IsManifest() bool { return k.Kind != "" && unicode.IsUpper(rune(k.Kind[0])) }

// Source is a Compose project or a Kubernetes object, as its files have it.
type Source struct {
	Key
	// Path is the project's folder or the object's file, as the Name of a File.
	Path string `json:",omitempty"`
	// Files are all that a project reads, by their paths in its folder. Of the objects in a file, the first has that.
	Files []File `json:",omitempty"`
	// Sealed are its sealed values.
	Sealed []string `json:",omitempty"`
}

// Manifest is a Kubernetes object in an export.
type Manifest struct {
	Key
	JSON json.RawMessage
	// From is as in an Object.
	From string `json:",omitempty"`
}

// ReplaceSealed puts what open returns in the place of each sealed value. The space around a text that is nothing else is dropped,
// since steppe seal ends its output with a line break.
func ReplaceSealed(text string, open func(sealed string) (string, error)) (_ string, err error) {
	if !HasSealed(text) {
		return text, nil
	}
	if only := strings.TrimSpace(text); SealedValues().FindString(only) == only {
		return open(only)
	}
	text = SealedValues().ReplaceAllStringFunc(text, func(sealed string) (value string) {
		if err == nil {
			value, err = open(sealed)
		}
		return value
	})
	return text, err
}

var longWord = lazy.Regexp(`[a-zA-Z0-9]{8,}`)

// MayBeSecret reports whether there is any sign of a secret in a whole file, such as one that a container mounts. Its syntax is
// unknown, so a search for the secret itself could miss that.
func MayBeSecret(name, text string) bool {
	if apps.HasSecretWord(name) || apps.HasSecretWord(text) || len(apps.SecretParts("", text)) > 0 {
		return true
	}
	for _, word := range longWord().FindAllString(text, -1) {
		if apps.IsSecret("", word) {
			return true
		}
	}
	return false
}
