package kinds

import (
	"encoding/base64"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/validate"
	"github.com/steppe-project/steppe/internal/seq"
)

// binaryMark is the placeholder in a manifest for a value that is not UTF-8, or is in a ConfigMap's binaryData.
const binaryMark = "/w=="

func mergeStringData(o Object) {
	s, ok := o.(*corev1.Secret)
	if !ok {
		return
	}
	for key, text := range s.StringData {
		seq.Put(&s.Data, key, []byte(text))
	}
	s.StringData = nil
}

// moveToBinary removes a ConfigMap key from data if a patch has just written it to binaryData. The key would otherwise be in
// both, because binaryData values that are valid text are under data if steppe apply or an earlier release has stored them.
func moveToBinary(next, current Object) {
	c, _ := next.(*corev1.ConfigMap)
	old, _ := current.(*corev1.ConfigMap)
	if c == nil || old == nil {
		return
	}
	for key := range c.BinaryData {
		if text, had := old.Data[key]; had && c.Data[key] == text {
			delete(c.Data, key)
		}
	}
}

// splitValues splits a ConfigMap or Secret into the items for its variable, and the placeholders for its manifest.
func splitValues(o Object) (items map[string]string, marks jsontree.Map) {
	items, marks = map[string]string{}, jsontree.Map{}
	var binary map[string][]byte
	if c, ok := o.(*corev1.ConfigMap); ok {
		binary = c.BinaryData
	}
	for key, value := range validate.Values(o) {
		if _, wasBinary := binary[key]; utf8.Valid(value) && !wasBinary {
			items[key], marks[key] = string(value), ""
		} else {
			items[key], marks[key] = base64.StdEncoding.EncodeToString(value), binaryMark
		}
	}
	return items, marks
}
