package client

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/plugins"
)

func TestTeammateSeesOnlyTheirImages(t *testing.T) {
	list := []*plugins.Image{
		{Digest: "shared", Tasks: []string{"own/web", "other/web"}}, {Digest: "theirs", Tasks: []string{"other/db"}},
		{Digest: "unused"}, {Digest: "private", Private: true},
	}
	for capability, want := range map[acl.Capability]string{acl.Read: "shared 1+1,", acl.Write: "shared 1+1,theirs 0+1,unused 0+0,"} {
		who := &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Node, Capabilities: []acl.Capability{capability}}}}
		got := ""
		for _, img := range visibleImages(who, []string{"own"}, list) {
			got += fmt.Sprintf("%s %d+%d,", img.Digest, len(img.Tasks), img.HiddenTasks)
		}
		if got != want {
			t.Errorf("node:%s sees %q, want %q", capability, got, want)
		}
	}
}
