package alloc

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/steppe-project/steppe/model"
)

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"ls\r~.x":      "ls\r|left",
		"~.":           "|left",
		"a~.\r":        "a~.\r",
		"~~.\r":        "~.\r",
		"~a\r\n~~\n~.": "~a\r\n~\n|left",
		"~":            "",
	} {
		left := ""
		e := &escape{in: iotest.OneByteReader(strings.NewReader(in)), char: '~', atStart: true, leave: func() { left = "|left" }}
		got, err := io.ReadAll(e)
		if err != nil || string(got)+left != want {
			t.Errorf("%q: %q%s %v", in, got, left, err)
		}
	}
}

func TestLocalPort(t *testing.T) {
	a := &model.Allocation{AllocatedResources: &model.AllocatedResources{Shared: model.AllocatedSharedResources{Ports: []model.PortMapping{
		{Label: "http", Value: 21000, To: 8080}, {Label: "db", Value: 21001},
	}}}}
	for port, want := range map[string]string{"http": "8080", "db": "21001", "99": "99"} {
		if got := localPort(a, "", port); got != want {
			t.Errorf("%s: %s", port, got)
		}
	}
}

// While an allocation without a service's task is still stopping, the one that has it goes first.
func TestRankOfServiceTask(t *testing.T) {
	old := &model.AllocListStub{ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{"vpn": {}}}
	pending := &model.AllocListStub{ClientStatus: model.ClientPending}
	if rank(old, "app") > rank(pending, "app") || rank(old, "vpn") <= rank(pending, "vpn") {
		t.Error("the wrong allocation is preferred")
	}
}
