//go:build linux

package doctor

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func TestClockFaults(t *testing.T) {
	sent := time.Unix(1000, 0)
	for off, want := range map[time.Duration]string{
		2 * time.Second: "", // within the time on the way
		6 * time.Second: "3s ahead of", -time.Minute: "1m0s behind",
	} {
		faults := clockReading{sent, sent.Add(off), sent.Add(3 * time.Second)}.faults("b", "a", nil)
		if len(faults) == 0 != (want == "") || want != "" && (!strings.Contains(faults[0].Message, want) || faults[0].Minor != (off > 0)) {
			t.Errorf("%s: %+v", off, faults)
		}
	}
}

func TestTryPorts(t *testing.T) {
	open, closed := listen(t), listen(t)
	defer open.Close()
	closed.Close()
	faults := (&Agent{Name: "a"}).tryPorts(t.Context(), gossip.Member{Meta: gossip.Meta{Name: "b"}}, taskPorts([]msg.ProbePort{
		{Addr: open.Addr().String(), Range: "1-2"}, {Addr: closed.Addr().String(), Range: "3-4", Published: true},
	}))
	if len(faults) != 1 || faults[0].Minor || !strings.Contains(faults[0].Message, "a does not reach b") ||
		!strings.Contains(faults[0].Message, "open 3-4/tcp and 3-4/udp") {
		t.Errorf("%+v", faults)
	}
	if got := agentPorts(gossip.Member{Addr: "127.0.0.1:4648"})[1].remedy("a", "b"); !strings.Contains(got, "one of the firewalls of b, a") {
		t.Error(got)
	}
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}
