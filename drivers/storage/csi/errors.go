package csi

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/steppe-project/steppe/model"
)

const (
	// maxMessage limits a plugin's message, which ends up in the cluster's state.
	maxMessage = 600
	// minHidden is the minimum length of a secret that is redacted from messages. Shorter ones would match ordinary words.
	minHidden = 4
)

var errNoListener = errors.New("nothing listens on csi.sock")

// meaning maps a gRPC status to a Steppe error code and a plain description. It never returns CodeDenied, because that would
// suggest a problem with the caller's ACL token rather than with the plugin.
func meaning(code codes.Code) (model.Code, string) {
	switch code {
	case codes.InvalidArgument:
		return model.CodeInvalid, "the plugin refuses the request"
	case codes.OutOfRange:
		return model.CodeInvalid, "the plugin does not support this capacity"
	case codes.Unimplemented:
		return model.CodeInvalid, "the plugin does not implement this call"
	case codes.PermissionDenied, codes.Unauthenticated:
		return model.CodeInvalid, "the storage system denies access (check the secrets)"
	case codes.NotFound:
		return model.CodeNotFound, "not found"
	case codes.AlreadyExists:
		return model.CodeConflict, "it exists already with other settings"
	case codes.FailedPrecondition:
		return model.CodeConflict, "not possible in the present state"
	case codes.ResourceExhausted:
		return model.CodeConflict, "a limit of the storage system is reached"
	case codes.Aborted:
		return model.CodeUnavailable, "another operation is under way"
	case codes.Unavailable:
		return model.CodeUnavailable, "the plugin is not available"
	case codes.DeadlineExceeded:
		return model.CodeUnavailable, "the plugin did not answer in time"
	case codes.Canceled:
		return model.CodeUnavailable, "the call was interrupted"
	}
	return model.CodeInternal, "the plugin failed"
}

// explain converts the error of a plugin call into a user-facing error.
func explain(name string, err error, hide []string) error {
	s := status.Convert(err)
	code, words := meaning(s.Code())
	message := strings.Join(strings.Fields(Redact(s.Message(), hide)), " ") // event messages must be a single line
	switch {
	case strings.Contains(message, errNoListener.Error()):
		message = errNoListener.Error()
	case message == "" || strings.HasPrefix(message, "context ") || strings.Contains(message, "RST_STREAM"): // gRPC's own words for a deadline
		return model.Errorf(code, "%s: %s", name, words)
	}
	return model.Errorf(code, "%s: %s: %.*s", name, words, maxMessage, message)
}

// Sensitive lists the secrets and the values of the mount flags, which may hold passwords too.
func Sensitive(secrets map[string]string, options ...*model.CSIMountOptions) []string {
	out := slices.Collect(maps.Values(secrets))
	for _, o := range options {
		if o == nil {
			continue
		}
		for flag := range strings.SplitSeq(strings.Join(o.MountFlags, ","), ",") {
			if _, value, ok := strings.Cut(flag, "="); ok {
				out = append(out, flag, value)
			}
		}
	}
	return out
}

// Redact removes the secret values that Sensitive returned from a message. That is needed because plugins often quote the
// command line that failed.
func Redact(message string, hide []string) string {
	var pairs []string
	longestFirst := func(a, b string) int { return cmp.Compare(len(b), len(a)) }
	for _, text := range slices.SortedFunc(slices.Values(hide), longestFirst) {
		if len(text) >= minHidden {
			pairs = append(pairs, text, "[hidden]")
		}
	}
	return strings.NewReplacer(pairs...).Replace(message)
}

// unlessGone ignores a not-found error from a call that removes something.
func unlessGone(err error) error {
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	}
	return err
}
