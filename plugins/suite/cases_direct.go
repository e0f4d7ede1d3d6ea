package suite

import (
	"os"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

// directCases replace networkCases for a plugin whose networks publish no ports.
var directCases = []networkCase{
	{"info", caseNetworkInfo},
	{"fingerprint", caseNetworkFingerprint},
	{"attach-many", caseAttachMany},
	{"detach", caseDetach},
	{"direct", caseDirect},
}

// caseDirect creates a network, kills the plugin's process, and then removes the network.
func caseDirect(t *testing.T, e *networkEnv) {
	for _, id := range []string{"", "../x"} {
		if s, err := e.network.Attach(deadline(t), &plugins.NetworkRequest{ID: id}); err == nil {
			t.Errorf("the id %q is accepted: %+v", id, s)
		}
	}
	r := &plugins.NetworkRequest{ID: "direct", Ports: []plugins.PublishedPort{{Label: "http", HostPort: e.port(), To: 80}}}
	s := e.attach(t, r)
	if s.ID != r.ID || s.Interface == "" || !s.Direct {
		t.Errorf("%+v", s)
	}
	Greet(t, s.Path, 80, "web")
	answers(t, s.Path, "127.0.0.1:80", "web")
	if c, ok := e.network.(crasher); ok {
		c.Crash()
	}
	answers(t, "", at(s.Address, 80), "web")
	e.network = e.make()
	if ids, err := e.network.Attached(deadline(t)); err != nil || !slices.Equal(ids, []string{r.ID}) {
		t.Errorf("Attached: %q, %v", ids, err)
	}
	if again := e.attach(t, r); again.Path != s.Path || again.Address != s.Address {
		t.Errorf("%+v became %+v", s, again)
	}
	answers(t, "", at(s.Address, 80), "web")
	shouldSucceed(t, "Check", e.network.Check(deadline(t), r.ID))
	shouldSucceed(t, "Detach", e.network.Detach(deadline(t), r.ID))
	if _, err := os.Stat(s.Path); !os.IsNotExist(err) || e.network.Check(deadline(t), r.ID) == nil {
		t.Errorf("%s stays: %v", s.Path, err)
	}
}
