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

// loadKey reads the node's key. It generates a new one if the key is missing, damaged or belongs to an earlier node on this
// machine. That is safe, because peers simply learn the new key.
func loadKey(path, nodeID string) (*key, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the node's key for the cluster's network: %w", err)
	}
	owner, encoded, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	private, err := wgtypes.ParseKey(encoded)
	if err != nil || owner != nodeID {
		if private, err = wgtypes.GeneratePrivateKey(); err == nil {
			err = durable.WriteFile(path, []byte(nodeID+" "+private.String()+"\n"), 0o600)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("making the node's key for the cluster's network: %w", err)
	}
	return &key{private: private.String(), public: private.PublicKey().String()}, nil
}
