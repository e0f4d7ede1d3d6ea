package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Limits of the warnings of one answer, which travel as headers.
const (
	maxWarnings     = 30
	maxWarningBytes = 1024
)

func (q *request) warn(format string, args ...any) {
	q.warnings = append(q.warnings, fmt.Sprintf(format, args...))
}

// begin sends the headers of a JSON answer.
func (q *request) begin(code int) {
	header := q.w.Header()
	header.Set("Content-Type", "application/json")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", "no-cache, private")
	warnings := slices.Compact(q.warnings)
	if code < http.StatusMultipleChoices && !q.dryRun {
		warnings = slices.DeleteFunc(warnings, q.repeats)
	}
	if more := len(warnings) - maxWarnings; more > 0 {
		warnings = append(warnings[:maxWarnings], fmt.Sprintf("%d more warnings are left out", more))
	}
	for _, text := range warnings {
		// Add the object's name to each warning, because Helm prints the warnings of a whole chart together.
		if q.res != nil && q.name != "" {
			text = q.res.Kind + " " + q.name + ": " + text
		}
		if value, err := utilnet.NewWarningHeader(299, "", oneLine(text)); err == nil {
			header.Add("Warning", value)
		}
	}
	q.w.WriteHeader(code)
}

// oneLine makes a text fit for a header.
func oneLine(text string) string {
	words := strings.FieldsFunc(text[:min(len(text), maxWarningBytes)], func(r rune) bool { return r == ' ' || unicode.IsControl(r) })
	return strings.ToValidUTF8(strings.Join(words, " "), "")
}

func (q *request) send(code int, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	out := &output{q: q, code: code}
	return out.finish(out.line(body))
}

func (q *request) sendError(err error) {
	status := q.statusOf(err)
	if status.Code == http.StatusInternalServerError && q.ctx.Err() == nil {
		q.cfg.Logger.Error("a request to the Kubernetes API failed", "method", q.r.Method, "path", q.r.URL.Path, "error", err)
	}
	if d := status.Details; d != nil && d.RetryAfterSeconds > 0 {
		q.w.Header().Set("Retry-After", fmt.Sprint(d.RetryAfterSeconds))
	}
	_ = q.send(int(status.Code), status) // a Status always encodes
}

func failure(code int, reason metav1.StatusReason, text string) *apierrors.StatusError {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: int32(code), Reason: reason, Message: text}}
}

// statusOf converts an error to the Status that Kubernetes would return.
func (q *request) statusOf(err error) *metav1.Status {
	var own *apierrors.StatusError
	if !errors.As(err, &own) {
		own = q.convertError(err)
	}
	status := own.Status()
	status.Kind, status.APIVersion = "Status", "v1"
	return &status
}

func (q *request) convertError(err error) *apierrors.StatusError {
	var refusal translate.Refusal
	var unsupported translate.Unsupported
	code := model.CodeOf(err)
	switch {
	case errors.As(err, &refusal):
		return q.invalid(refusal)
	case retry.TransientOrLate(err), errors.Is(err, context.Canceled):
		return apierrors.NewServiceUnavailable(err.Error())
	case q.res == nil:
	case code == model.CodeDenied, code == model.CodeInvalid, code == model.CodeConflict, errors.As(err, &unsupported):
		// Operators answer 422 by deleting the object and creating it again, and 409 by retrying in vain.
		return apierrors.NewForbidden(q.res.GroupResource(), q.name, err)
	case code == model.CodeNotFound:
		return failure(http.StatusNotFound, metav1.StatusReasonNotFound, err.Error())
	}
	return apierrors.NewInternalError(err)
}

// invalid returns the error for an object that fails validation. The details go into the status's causes, because kubectl prints only those.
func (q *request) invalid(refusal translate.Refusal) *apierrors.StatusError {
	e := failure(http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, fmt.Sprintf("%s %q is invalid: %s", q.res.Kind, q.name, refusal))
	e.ErrStatus.Details = &metav1.StatusDetails{Group: q.res.Group, Kind: q.res.Kind, Name: q.name}
	for _, n := range refusal {
		cause := metav1.StatusCause{Type: metav1.CauseTypeFieldValueInvalid, Field: n.Field, Message: n.Text}
		if n.Field == "" {
			cause.Field = "refused"
		}
		e.ErrStatus.Details.Causes = append(e.ErrStatus.Details.Causes, cause)
	}
	return e
}

func (q *request) notFound() error { return apierrors.NewNotFound(q.res.GroupResource(), q.name) }

func (q *request) conflict(text string) error {
	return apierrors.NewConflict(q.res.GroupResource(), q.name, errors.New(text))
}
