package kinds

import (
	"encoding/base64"
	"maps"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// binaryMark is the placeholder in a manifest for a value that is not UTF-8.
const binaryMark = "/w=="

func mergeStringData(o Object) {
	s, ok := o.(*corev1.Secret)
	if !ok {
		return
	}
	for key, text := range s.StringData {
		if s.Data == nil {
			s.Data = map[string][]byte{}
		}
		s.Data[key] = []byte(text)
	}
	s.StringData = nil
}

// moveToBinary removes a ConfigMap key from data if a patch has just written it to binaryData. The key would otherwise be in
// both, because binaryData values that are valid text are shown to clients under data.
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

// valuesOf returns the values of a ConfigMap or Secret.
func valuesOf(o Object) map[string][]byte {
	values := map[string][]byte{}
	var texts map[string]string
	switch o := o.(type) {
	case *corev1.ConfigMap:
		maps.Copy(values, o.BinaryData)
		texts = o.Data
	case *corev1.Secret:
		maps.Copy(values, o.Data)
		texts = o.StringData
	}
	for key, text := range texts {
		values[key] = []byte(text)
	}
	return values
}

// splitValues splits a ConfigMap or Secret into the items for its variable, and the placeholders for its manifest.
func splitValues(o Object) (items map[string]string, marks jsontree.Map) {
	items, marks = map[string]string{}, jsontree.Map{}
	for key, value := range valuesOf(o) {
		if utf8.Valid(value) {
			items[key], marks[key] = string(value), ""
		} else {
			items[key], marks[key] = base64.StdEncoding.EncodeToString(value), binaryMark
		}
	}
	return items, marks
}

func valueFaults(o Object) (errs field.ErrorList) {
	path, values, size := field.NewPath("data"), valuesOf(o), 0
	for _, key := range jsontree.Keys(values) {
		for _, text := range validation.IsConfigMapKey(key) {
			errs = append(errs, field.Invalid(path.Key(key), key, text))
		}
		size += len(values[key])
	}
	if size > corev1.MaxSecretSize {
		errs = append(errs, field.TooLong(path, "", corev1.MaxSecretSize))
	}
	return errs
}

func configMapFaults(c *corev1.ConfigMap) field.ErrorList {
	errs := valueFaults(c)
	for _, key := range jsontree.Keys(c.BinaryData) {
		if _, twice := c.Data[key]; twice {
			errs = append(errs, field.Invalid(field.NewPath("data").Key(key), key, "binaryData has this key too"))
		}
	}
	return errs
}

func secretFaults(s *corev1.Secret) field.ErrorList {
	errs := valueFaults(s)
	needed := map[corev1.SecretType][]string{
		corev1.SecretTypeTLS:              {corev1.TLSCertKey, corev1.TLSPrivateKeyKey},
		corev1.SecretTypeDockerConfigJson: {corev1.DockerConfigJsonKey},
		corev1.SecretTypeDockercfg:        {corev1.DockerConfigKey},
		corev1.SecretTypeSSHAuth:          {corev1.SSHAuthPrivateKey},
	}
	for _, key := range needed[s.Type] {
		if _, has := s.Data[key]; !has {
			errs = append(errs, field.Required(field.NewPath("data").Key(key), "a Secret of the type "+string(s.Type)+" needs it"))
		}
	}
	return errs
}
