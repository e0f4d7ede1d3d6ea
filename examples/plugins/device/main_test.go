package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/plugins/suite"
)

func TestConformance(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"first": "key", "second": "key", "empty": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	suite.Device(t, &licences{dir: dir, log: slog.New(slog.DiscardHandler)})
}
