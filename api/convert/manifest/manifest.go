// Package manifest turns stored Kubernetes objects back into files.
//
// Contract and invariants:
//
//   - Applying an object's file changes nothing of it.
//   - A file has nothing that only its cluster knows, such as a status.
//
// Example:
//
//	object, err := manifest.Of(row)
//	object.ReplaceSecrets(nil, seal)
package manifest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model/kube"
)

// Object is the tree of a manifest.
type Object map[string]any

func decode(encoded []byte) (o Object, err error) {
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&o); err != nil {
		return nil, fmt.Errorf("its manifest cannot be read: %w", err)
	}
	return o, nil
}

// Of returns the manifest of a stored object. That of a ConfigMap or Secret needs SetValues.
func Of(row *kube.Object) (Object, error) {
	o, err := decode(row.Manifest)
	if err != nil {
		return nil, err
	}
	meta := o.at("metadata")
	if meta == nil {
		return nil, fmt.Errorf("its manifest has no metadata")
	}
	delete(o, "status")
	delete(meta.at("annotations"), "kubectl.kubernetes.io/last-applied-configuration")
	meta["name"], meta["namespace"] = row.Key.Name, row.Key.Namespace
	o.tidy()
	return o, nil
}

// at returns the mapping under a key, or nil.
func (o Object) at(key string) Object {
	inner, _ := o[key].(map[string]any)
	return inner
}

func (o Object) text(key string) string {
	text, _ := o[key].(string)
	return text
}

// tidy removes the empty parts of the metadata.
func (o Object) tidy() {
	meta := o.at("metadata")
	for _, key := range []string{"labels", "annotations"} {
		if len(meta.at(key)) == 0 {
			delete(meta, key)
		}
	}
}

// HelmRelease returns the name of the release that the object is a part or the record of, or "".
func (o Object) HelmRelease() string {
	meta := o.at("metadata")
	if meta.at("labels").text("owner") == "helm" {
		return meta.at("labels").text("name")
	}
	if meta.at("annotations").text("helm.sh/hook") != "" && meta.at("labels").text("app.kubernetes.io/managed-by") == "Helm" {
		return meta.at("labels").text("app.kubernetes.io/instance")
	}
	return meta.at("annotations").text("meta.helm.sh/release-name")
}

// IsAccountToken reports whether the object is a Secret that the cluster fills with a token.
func (o Object) IsAccountToken() bool {
	return o.text("kind") == "Secret" && strings.HasSuffix(o.text("type"), "/service-account-token")
}

// valueFields returns where an object has its texts, and where its other values in base64. Both are "" for a kind without values.
func (o Object) valueFields() (texts, encoded string) {
	switch o.text("kind") {
	case "Secret":
		return "stringData", "data"
	case "ConfigMap":
		return "data", "binaryData"
	}
	return "", ""
}

// SetValues gives a ConfigMap or Secret the items of its variable, which has the binary ones in base64.
func (o Object) SetValues(items map[string]string, isBinary map[string]bool) {
	texts, encoded := o.valueFields()
	delete(o, texts)
	delete(o, encoded)
	for key, value := range items {
		field := texts
		if isBinary[key] {
			field = encoded
		}
		if o[field] == nil {
			o[field] = map[string]any{}
		}
		o.at(field)[key] = value
	}
}

// Same reports whether two manifests say the same of one object. One may name its namespace, and the other leave that to a command.
func Same(a, b []byte) bool {
	plain := func(encoded []byte) []byte {
		o, _ := decode(encoded) // one that cannot be read is like no other
		delete(o.at("metadata"), "namespace")
		o.tidy()
		encoded, _ = json.Marshal(o)
		return encoded
	}
	return len(a) > 0 && len(b) > 0 && kube.SameManifest(plain(a), plain(b))
}
