package config

import (
	"cmp"
	"path"
	"strings"
)

const (
	// DefaultCNIConfigDir is the default of cni_config_dir.
	DefaultCNIConfigDir = "/opt/cni/config"
	// defaultCNIPath lists the directories that upstream CNI releases and Debian's package install to.
	defaultCNIPath = "/opt/cni/bin:/usr/lib/cni"
)

// CNIDirs returns the directories of cni_path.
func (c *Client) CNIDirs() []string { return strings.Split(cmp.Or(c.CNIPath, defaultCNIPath), ":") }

func (k *checker) cni() {
	cl := k.c.Client
	if dir := cl.CNIConfigDir; dir != "" && !path.IsAbs(dir) {
		k.bad("client.cni_config_dir", "%q is not an absolute path", dir)
	}
	for _, dir := range cl.CNIDirs() {
		if !path.IsAbs(dir) {
			k.bad("client.cni_path", "%q is not an absolute path", dir)
		}
	}
}
