package catalog

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func TestAChangeIsAppendedAndSurvivesACrash(t *testing.T) {
	cfg := Config{
		NodeID: "1", File: filepath.Join(t.TempDir(), "catalog"), Replaced: func() {}, Foreign: func() bool { return false },
		Logger: slog.New(slog.DiscardHandler),
	}
	c := New(cfg)
	saved := func(updates ...*msg.CatalogUpdate) []byte {
		for _, u := range updates {
			c.Apply(u)
		}
		c.save(false)
		data, err := os.ReadFile(cfg.File)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	full := &msg.CatalogUpdate{Full: true, Index: 5}
	for node := range 200 {
		full.Endpoints = append(full.Endpoints, endpoint(node, true)...)
	}
	first := saved(full)
	second := saved(&msg.CatalogUpdate{Index: 6, Endpoints: endpoint(200, true)})
	if added := len(second) - len(first); added <= 0 || added > len(first)/50 || string(second[:len(first)]) != string(first) {
		t.Errorf("one of 200 endpoints has taken the file from %d to %d bytes", len(first), len(second))
	}
	third := saved(&msg.CatalogUpdate{More: true, Endpoints: endpoint(201, true)}, &msg.CatalogUpdate{Index: 7, Endpoints: endpoint(202, true)})
	for size := len(second); size <= len(third); size++ {
		u, err := c.replay(third[:size])
		want := map[bool]int{false: 201, true: 203}[size == len(third)]
		if err != nil || len(u.Endpoints) != want || u.Index != 0 {
			t.Fatalf("cut at %d of %d bytes: %v", size, len(third), err)
		}
	}
	if u, err := c.replay(saved(&msg.CatalogUpdate{Full: true, Endpoints: endpoint(1, true)})); err != nil || len(u.Endpoints) != 1 {
		t.Errorf("a full update has not replaced the file: %v", err)
	}
}
