package errtext_test

import (
	"errors"
	"testing"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/plugins"
)

func TestPhrasesAreThoseOfReleasedVersions(t *testing.T) {
	for phrase, want := range map[errtext.Phrase]string{
		errtext.UnknownCall:      "unknown call",
		errtext.UnknownToAgent:   "the agent does not know this call",
		errtext.ConnectionFailed: "connection failed",
		errtext.BodyTooLarge:     "request body is",
		errtext.Token:            "ACL token",
		errtext.ACLDisabled:      "ACL support disabled",
		errtext.ResetIndex:       "reset index:",
		errtext.JobChanged:       "Enforcing job modify index",
		errtext.NoAddress:        "gets no virtual address",
		errtext.CommandNotFound:  "command not found",
		errtext.NotSupported:     "not support",
		errtext.NodePortsClosed:  "closed node ports: ",
		errtext.NoImage:          "the image is not on this machine",
		errtext.LastMirror:       "its last mirror:",
	} {
		if string(phrase) != want {
			t.Errorf("got %q, want %q: released versions send it and look for it", phrase, want)
		}
	}
	if errtext.ACLDisabled != acl.Disabled || errtext.NodePortsClosed != plugins.NodePortsClosed {
		t.Error("a public constant differs from its phrase")
	}
}

func TestPlaceOfAPhrase(t *testing.T) {
	const p errtext.Phrase = "b"
	for err, want := range map[error][3]bool{
		nil:              {},
		errors.New("a"):  {},
		errors.New("bc"): {true, true, false},
		errors.New("ab"): {false, true, true},
	} {
		if got := [3]bool{p.Begins(err), p.In(err), p.Ends(err)}; got != want {
			t.Errorf("%v: begins, in and ends are %v, want %v", err, got, want)
		}
	}
}
