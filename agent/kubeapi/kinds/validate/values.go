package validate

import (
	"encoding/json"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/internal/seq"
)

// Values returns the values of a ConfigMap or Secret.
func Values(object any) map[string][]byte {
	values := map[string][]byte{}
	var texts map[string]string
	switch o := object.(type) {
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

func (c checker) key(name string) checker { return checker{c.path.Key(name), c.errs} }

func (c checker) values(values map[string][]byte) {
	size := 0
	for _, key := range seq.SortedKeys(values) {
		c.key(key).text(key, validation.IsConfigMapKey)
		size += len(values[key])
	}
	if size > corev1.MaxSecretSize {
		c.add(field.TooLong(c.path, "", corev1.MaxSecretSize))
	}
}

func (c checker) configMap(o *corev1.ConfigMap) {
	c.at("data").values(Values(o))
	for _, key := range seq.SortedKeys(o.BinaryData) {
		_, twice := o.Data[key]
		c.at("data").key(key).want(!twice, key, "binaryData has this key too")
	}
}

func (c checker) secret(o *corev1.Secret) {
	data := c.at("data")
	data.values(o.Data)
	has := func(key string) bool {
		_, ok := o.Data[key]
		return ok
	}
	need := func(keys ...string) {
		for _, key := range keys {
			data.key(key).require(has(key), "a Secret of the type "+string(o.Type)+" needs it")
		}
	}
	needJSON := func(key string) {
		need(key)
		data.key(key).want(!has(key) || json.Valid(o.Data[key]), field.OmitValueType{}, "must be JSON")
	}
	switch o.Type {
	case corev1.SecretTypeTLS:
		need(corev1.TLSCertKey, corev1.TLSPrivateKeyKey)
	case corev1.SecretTypeDockerConfigJson:
		needJSON(corev1.DockerConfigJsonKey)
	case corev1.SecretTypeDockercfg:
		needJSON(corev1.DockerConfigKey)
	case corev1.SecretTypeSSHAuth:
		need(corev1.SSHAuthPrivateKey)
	case corev1.SecretTypeBasicAuth:
		data.require(has(corev1.BasicAuthUsernameKey) || has(corev1.BasicAuthPasswordKey), "a username or a password")
	case corev1.SecretTypeServiceAccountToken:
		c.at("metadata", "annotations").key(corev1.ServiceAccountNameKey).require(o.Annotations[corev1.ServiceAccountNameKey] != "", "")
	}
}
