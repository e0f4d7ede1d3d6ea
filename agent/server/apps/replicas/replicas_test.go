package replicas

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// A frozen agent or a former leader may deliver an order at any later time.
func TestLateOrdersAreRefused(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"token": "second\n", "version": "0\n", "state": "starting\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	script := strings.ReplaceAll(accept, runDir, dir) + "echo obeyed"
	for _, c := range []struct {
		token, version string
		obeyed         bool
	}{{"first", "9", false}, {"second", "7", true}, {"second", "7", true}, {"second", "6", false}, {"second", "10", true}, {"second", "9", false}} {
		out, err := exec.Command("/bin/sh", "-c", script, "sh", c.token, c.version, "slot", "", "0").CombinedOutput()
		if obeyed := err == nil && string(out) == "obeyed\n"; obeyed != c.obeyed || !obeyed && !strings.Contains(string(out), "out of date") {
			t.Errorf("%+v: %s %v", c, out, err)
		}
	}
}

func TestReports(t *testing.T) {
	for line, want := range map[string]failover.Report{
		"waiting|t|12|0/60|no | room": {State: failover.Waiting, Token: "t", Data: "3/12", Position: 0x60, Failure: "no | room"},
		"copying|t|||":                {State: failover.Copying, Token: "t"},
		"standby|t|12|1/0|t|||||250|s|h|f|s i|f|": {
			State: failover.Standby, Token: "t", Data: "3/12", Position: 1 << 32, Ready: true, Streams: true, Quiet: 250 * time.Millisecond,
			Settings: "s", Rules: "h", Announced: "s i",
		},
		"primary|t|12|0/90|f|r|t|0/80|0/68||s||||t|a|b": {
			State: failover.Primary, Token: "t", Data: "3/12", Position: 0x90,
			Slot: "r", SlotLost: true, Confirmed: 0x80, Fork: 0x68, Settings: "s", Asynchronous: true, WaitsFor: "a|b",
		},
		"": {}, "primary|t|12|0/90|f": {}, "king|t|12|0/90|f|r|t|0/80|0/68||s|||||": {}, "waiting|t|12|soon|": {},
	} {
		if got, ok := parseReport(line, &model.HostVolume{Epoch: 3}); ok != (want.State != "") || ok && got != want {
			t.Errorf("%q gives %+v, %v", line, got, ok)
		}
	}
}
