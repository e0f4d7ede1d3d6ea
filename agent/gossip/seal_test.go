package gossip

import (
	"bytes"
	"crypto/sha512"
	"testing"

	"github.com/hashicorp/memberlist"
)

func TestSealedServers(t *testing.T) {
	watcher := start(t, "watcher", func(c *Config) {
		c.Meta.Server = false
		c.Seal = &Seal{Check: func(b []byte, signature [64]byte) bool { return sha512.Sum512(b) == signature }}
	})
	describe := func(addr string, stamp uint64) []byte {
		p := &Pool{cfg: Config{ID: "s"}}
		if stamp > 0 {
			p.seal.Store(&Seal{Stamp: stamp, Sign: func(b []byte) ([64]byte, error) { return sha512.Sum512(b), nil }})
		}
		if err := p.encode(Meta{Region: "global", Server: addr != "", RPCAddr: addr}); err != nil {
			t.Fatal(err)
		}
		return p.NodeMeta(0)
	}
	for _, step := range []struct {
		what, id string
		meta     []byte
		believed bool
	}{
		{"a client", "c", describe("", 0), true},
		{"a server without a seal", "s", describe("old:1", 0), false},
		{"a server", "s", describe("old:1", 1), true},
		{"its seal under another id", "c", describe("old:1", 1), false},
		{"its seal on another address", "s", bytes.Replace(describe("old:1", 1), []byte("old"), []byte("bad"), 1), false},
		{"the server as a client", "s", describe("", 0), false},
		{"the server has moved", "s", describe("new:1", 2), true},
		{"its former address", "s", describe("old:1", 1), false},
	} {
		if err := watcher.NotifyAlive(&memberlist.Node{Name: step.id, Meta: step.meta}); (err == nil) != step.believed {
			t.Errorf("%s: %v", step.what, err)
		}
	}
}
