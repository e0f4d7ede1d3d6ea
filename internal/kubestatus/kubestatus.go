// Package kubestatus refuses a request in the form that Kubernetes clients print. It is for code that runs before
// the Kubernetes API is reached, and needs none of its libraries.
package kubestatus

import (
	"encoding/json"
	"net/http"
)

// MetricsType is the content type of a page of metrics, in Prometheus' text format.
const MetricsType = "text/plain; version=0.0.4; charset=utf-8"

// Write sends an HTTP error response in the form of a Kubernetes Status object.
func Write(w http.ResponseWriter, code int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]any{ // a write error only means that the client has disconnected
		"kind": "Status", "apiVersion": "v1", "metadata": struct{}{},
		"status": "Failure", "reason": reason(code), "code": code, "message": message,
	})
}

func reason(code int) string {
	switch code {
	case http.StatusBadRequest:
		return "BadRequest"
	case http.StatusUnauthorized:
		return "Unauthorized"
	case http.StatusForbidden:
		return "Forbidden"
	case http.StatusNotFound:
		return "NotFound"
	case http.StatusRequestEntityTooLarge:
		return "RequestEntityTooLarge"
	case http.StatusTooManyRequests:
		return "TooManyRequests"
	case http.StatusServiceUnavailable:
		return "ServiceUnavailable"
	}
	return "InternalError"
}
