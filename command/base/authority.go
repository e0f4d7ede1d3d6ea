package base

import (
	"cmp"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
)

// ReplaceAuthority writes the certificates next over the saved ones that are among old, and gives their addresses the token, if
// there is one. It returns the path of a file with the certificates.
func ReplaceAuthority(old, next, token string) (path string, err error) {
	name := authorityFile([]byte(next))
	isOurs := func(file string) bool {
		text, _ := os.ReadFile(file) // a missing file is of no cluster
		block, _ := pem.Decode(text)
		return block != nil && strings.Contains(old+next, string(pem.EncodeToMemory(block)))
	}
	dir, err := save(func(dir string, c *credentials) error {
		for address, file := range c.Authority {
			if isOurs(file) {
				c.Authority[address] = filepath.Join(dir, name)
				c.Tokens = with(c.Tokens, address, cmp.Or(token, c.Tokens[address]))
			}
		}
		files, err := filepath.Glob(filepath.Join(dir, "ca-*.pem")) // contexts and variables may name the earlier files
		for _, file := range append(seq.Select(files, isOurs), filepath.Join(dir, name)) {
			if err == nil {
				err = durable.WriteFile(file, []byte(next), 0o644)
			}
		}
		return err
	})
	return filepath.Join(dir, name), err
}

// SaveContextAuthority writes a CA certificate for a context, and returns its path. Unlike SaveAuthority it claims no address, which
// several clusters behind SSH may share.
func SaveContextAuthority(pem string) (string, error) {
	dir, err := UserDir()
	if err != nil {
		return "", err
	}
	return AlsoForSudoCaller(filepath.Join(dir, authorityFile([]byte(pem))), "", true, func(path string) error {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		return durable.WriteFile(path, []byte(pem), 0o644)
	})
}

// authorityOf returns the file with the authority of an address. For this machine's cluster that is the agent's, which follows rotations.
func (c *credentials) authorityOf(key string) string {
	saved, agents := c.Authority[key], filepath.Join(c.DataDir, "cluster-ca.pem")
	if saved == "" || c.DataDir == "" || saved != c.Authority[c.Default] {
		return saved
	}
	if _, err := os.ReadFile(agents); err != nil {
		return saved
	}
	return agents
}
