package kube

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// A record is a Kubernetes object in the form of a variable. The converter takes objects in this form, and older releases stored them so.
const (
	// Records is the path prefix of records, the variables that represent applied Kubernetes objects. It is followed by KIND/NAME.
	Records = "steppe/kubernetes/"
	// RecordManifest and RecordJob are keys of a record's items. The other items are the object's Memo.
	RecordManifest = "manifest"
	RecordJob      = "job"
)

// RecordPath returns the path of the variable that represents a Kubernetes object.
func RecordPath(kind, name string) string {
	path := Records + kind + "/" + name
	if len(path) > model.MaxVariablePath {
		return fmt.Sprintf("%s~%08x", path[:model.MaxVariablePath-9], crc32.ChecksumIEEE([]byte(path)))
	}
	return path
}

// Record converts the Kubernetes object to its representation as a variable.
func (o *Object) Record() *model.Variable {
	items := map[string]string{RecordManifest: printable(string(o.Manifest))}
	maps.Copy(items, o.Memo)
	if o.Job != "" {
		items[RecordJob] = o.Job
	}
	return &model.Variable{
		Namespace: o.Key.Namespace, Path: RecordPath(o.Key.Kind, o.Key.Name), Items: items,
		CreateIndex: o.CreateIndex, ModifyIndex: o.ModifyIndex, CreateTime: o.CreateTime, ModifyTime: o.CreateTime,
	}
}

// FromRecord is the inverse of Record: it converts a variable to a Kubernetes object, with Key, Manifest, Job and Memo set.
func FromRecord(v *model.Variable) (*Object, error) {
	var head struct {
		Kind     string
		Metadata struct{ Name string }
	}
	manifest := []byte(v.Items[RecordManifest])
	err := json.Unmarshal(manifest, &head)
	key, known := KeyOf(v.Namespace, head.Kind, head.Metadata.Name)
	if err != nil || !known || RecordPath(key.Kind, key.Name) != v.Path {
		return nil, model.Errorf(model.CodeInvalid, "the variable %q is not the record of a Kubernetes object, for which %s is reserved", v.Path, Records)
	}
	o := &Object{Key: key, Manifest: manifest, Job: v.Items[RecordJob], Memo: maps.Clone(v.Items)}
	delete(o.Memo, RecordManifest)
	delete(o.Memo, RecordJob)
	return o, nil
}

// printable escapes the characters that JSON allows unescaped but YAML does not. Stored manifests have these escapes.
func printable(text string) string {
	var out strings.Builder
	for _, r := range text {
		if r >= 0x7f && r <= 0xffff {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}
