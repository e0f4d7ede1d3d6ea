package kube

import (
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// LoginAnnotation gives the routes of an Ingress the cluster's login. The keys of the login's options begin with it.
const LoginAnnotation = "steppe.io/login"

// AsksForLogin returns the key of an annotation or label that is meant to turn a login on, or "".
func AsksForLogin(items map[string]string) string {
	for _, key := range seq.SortedKeys(items) {
		if strings.HasPrefix(strings.ToLower(key), LoginAnnotation) && items[key] != "false" {
			return key
		}
	}
	return ""
}
