package peering

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/steppe-project/steppe/internal/durable"
)

// key is a pair of WireGuard keys in base64.
type key struct{ private, public string }

// loadKey reads the node's key. It replaces one that is missing or damaged, since the peers simply learn the new one.
func loadKey(path string) (*key, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the node's key for the cluster's network: %w", err)
	}
	private, err := wgtypes.ParseKey(strings.TrimSpace(string(text)))
	if err != nil {
		if private, err = wgtypes.GeneratePrivateKey(); err == nil {
			err = durable.WriteFile(path, []byte(private.String()+"\n"), 0o600)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("making the node's key for the cluster's network: %w", err)
	}
	return &key{private: private.String(), public: private.PublicKey().String()}, nil
}
