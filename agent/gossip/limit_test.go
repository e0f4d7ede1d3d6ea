package gossip

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/hashicorp/memberlist"
)

// An exchange of states begins with the sizes of what follows. memberlist allocated them unseen before 0.6.0 (CVE-2026-14362).
func TestStateOfImpossibleSizeIsRefused(t *testing.T) {
	const pushPull = 6
	a := start(t, "a", func(c *Config) { c.Keys = nil })
	for _, field := range []string{"Nodes", "UserStateLen"} {
		header := append([]byte{pushPull, 0x81, 0xa0 | byte(len(field))}, field...) // a msgpack map of one field
		header = binary.BigEndian.AppendUint64(append(header, 0xd3), 1<<60)
		message, err := memberlist.AddLabelHeaderToPacket(header, a.cfg.label())
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(message); err != nil {
			t.Fatal(err)
		}
		if answer, err := io.ReadAll(conn); err != nil || len(answer) > 0 {
			t.Errorf("%s: the answer is %q, %v", field, answer, err)
		}
	}
}
