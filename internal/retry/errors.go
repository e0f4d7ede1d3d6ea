package retry

import (
	"context"
	"errors"
	"net/http"

	"github.com/steppe-project/steppe/model"
)

// Transient reports whether an error only means that there is no agent, leader or peer at the moment.
func Transient(err error) bool {
	code := model.CodeOf(err)
	return code == model.CodeUnavailable || code == model.CodeNotLeader
}

// AsTransient marks an error of a service outside the cluster as one that may pass.
func AsTransient(err error) error { return model.Errorf(model.CodeUnavailable, "%w", err) }

// TransientStatus reports whether an HTTP request that was answered with this status may succeed later.
func TransientStatus(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return status >= http.StatusInternalServerError
}

// TransientOrLate also accepts a timeout, after which the call may have had its effect. It is for calls that are safe to repeat.
func TransientOrLate(err error) bool {
	return Transient(err) || errors.Is(err, context.DeadlineExceeded)
}

// NotRefused also accepts an error without a known cause, such as a connection that an agent cuts as it stops. It is for
// commands, which give up after a time.
func NotRefused(err error) bool {
	return !errors.Is(err, context.Canceled) && (Transient(err) || model.CodeOf(err) == model.CodeInternal)
}
