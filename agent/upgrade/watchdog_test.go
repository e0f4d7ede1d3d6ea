package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func TestStartAfterAPowerCut(t *testing.T) {
	self, _ := os.Executable()
	digest, _ := ownDigest()
	for _, c := range []struct{ phase, installed, want string }{
		{Staged, digest, Staged}, {Trying, digest, Failed}, {Accepted, "another", ""},
		{Running, digest, Failed}, // the new binary was deleted, and the disk was too full to say so
	} {
		dir := t.TempDir()
		r, _ := load(dir)
		r.Installed, r.InstalledDigest = self, c.installed
		if err := r.enter(c.phase); err != nil {
			t.Fatal(err)
		}
		ended, err := Supervise(t.Context(), dir)
		if got, _ := load(dir); ended || got.Phase != c.want {
			t.Errorf("%s: got the phase %q (ended: %v, %v), want %q and the installed agent", c.phase, got.Phase, ended, err, c.want)
		}
	}
}

func TestNewAgentMustDoWhatTheOldOneDid(t *testing.T) {
	r := record{Working: []string{"the ingress"}, Tasks: map[string]int64{"web": 5, "finished": 6}}
	for want, s := range map[string]msg.UpkeepStatus{
		"":                                   {Working: r.Working, Tasks: map[string]int64{"web": 5, "new": 9}},
		"the ingress does not work any more": {Tasks: r.Tasks},
		"it has not taken over task web":     {Working: r.Working, Tasks: map[string]int64{"web": 9}},
	} {
		if got := r.problem(&s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBinaryWithAWrongDigestStaysUnexecutable(t *testing.T) {
	r := &record{path: filepath.Join(t.TempDir(), "record"), ID: "id", Installed: filepath.Join(t.TempDir(), "steppe"), Digest: "another"}
	if err := errors.Join(os.MkdirAll(r.dir(), 0o755), r.write(&msg.UpkeepRequest{Data: []byte("#!/bin/sh\n")})); err != nil {
		t.Fatal(err)
	}
	if r.check(t.Context()) == nil {
		t.Error("the binary was accepted")
	}
	if info, err := os.Stat(r.binary()); err != nil || info.Mode()&0o111 != 0 {
		t.Errorf("the binary is executable or gone: %v", err)
	}
}
