package config

import (
	"math"
	"path/filepath"

	"github.com/dustin/go-humanize"
)

// Artifact limits the artifact downloads of tasks. A limit of 0 means unlimited.
type Artifact struct {
	HTTPReadTimeout string   `hcl:"http_read_timeout,optional"`
	GitTimeout      string   `hcl:"git_timeout,optional"`
	StallTimeout    string   `hcl:"stall_timeout,optional"`
	HTTPMaxSize     string   `hcl:"http_max_size,optional"`
	MaxUnpacked     string   `hcl:"decompression_size_limit,optional"`
	MaxFiles        int      `hcl:"decompression_file_count_limit,optional"`
	LocalPaths      []string `hcl:"local_paths,optional"`
	Env             string   `hcl:"set_environment_variables,optional"`
	Unconfined      bool     `hcl:"disable_filesystem_isolation,optional"`
}

func (k *checker) artifact(a *Artifact) {
	for name, size := range map[string]string{"http_max_size": a.HTTPMaxSize, "decompression_size_limit": a.MaxUnpacked} {
		if _, err := humanize.ParseBytes(size); err != nil {
			k.bad("client.artifact."+name, "%q is not a size such as 500MB", size)
		}
	}
	if a.MaxFiles < 0 {
		k.bad("client.artifact.decompression_file_count_limit", "%d is negative", a.MaxFiles)
	}
	for _, dir := range a.LocalPaths {
		if !filepath.IsAbs(dir) {
			k.bad("client.artifact.local_paths", "%q is not an absolute path", dir)
		}
	}
}

// Bytes parses a size that Validate has accepted.
func Bytes(text string) int64 {
	n, _ := humanize.ParseBytes(text)
	return int64(min(n, math.MaxInt64))
}
