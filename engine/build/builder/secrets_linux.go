package builder

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
)

// These are the lengths from which a secret is searched for, with and without a name that says so. Any value
// can be marked as a secret, and words such as "production" are in many files.
const (
	leastPassword = 10
	leastToken    = 16
)

const searchBytes = 16 * apps.MaxValueBytes

func (b *build) variables() map[string]dockerfile.Variable {
	all := map[string]dockerfile.Variable{}
	for _, v := range b.input.Variables {
		all[v.Name] = dockerfile.Variable{Value: v.Value, Always: v.Always, Secret: v.Secret}
	}
	return all
}

// secret returns what a mount of the type secret gets: that of -secret, or else the app's variable of the name.
func (b *build) secret(id string) ([]byte, bool) {
	if data, given := b.input.Secrets[id]; given {
		return data, true
	}
	v, given := b.variables()[id]
	return []byte(v.Value), given
}

// isTelltale reports whether a file with the variable's value must have got it from the build.
func isTelltale(v builds.Variable) bool {
	token := len(v.Value) >= leastToken && !strings.ContainsAny(v.Value, ". ") // not a host, a URL or a title
	return v.Secret && !apps.IsPublic(v.Name) && (token || len(v.Value) >= leastPassword && apps.LooksSecret(v.Name, v.Value))
}

// checkLayers fails if a step has written one of the app's secrets into the image, even if a later one has deleted the file.
func (b *build) checkLayers(ctx context.Context) error {
	secrets := seq.Select(b.input.Variables, isTelltale)
	if len(secrets) == 0 {
		return nil
	}
	buffer := make([]byte, searchBytes)
	for _, layer := range b.stages[len(b.stages)-1].layers {
		root := upper(layer.Dir)
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return errors.Join(err, context.Cause(ctx))
			}
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			name, err := findSecret(f, secrets, buffer)
			if name != "" {
				return fmt.Errorf("the image would have the secret %s in %s: remove that file in the RUN that writes it, or write it in a stage that is "+
					"not the last. If it is no secret, set it again with -plain", name, strings.TrimPrefix(path, root))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkConfig looks for secrets in an image's labels, which have what buildpacks have noted about their layers, as JSON.
func (b *build) checkConfig(config *v1.ConfigFile) error {
	for _, v := range seq.Select(b.input.Variables, isTelltale) {
		quoted, _ := json.Marshal(v.Value) // a string always encodes
		for name, text := range config.Config.Labels {
			if strings.Contains(text, v.Value) || strings.Contains(text, string(quoted[1:len(quoted)-1])) {
				return fmt.Errorf("it would have the secret %s in the label %.100q. If that is no secret, set it again with -plain", v.Name, name)
			}
		}
	}
	return nil
}

// checkArchive is checkLayers for a layer that buildpacks have made.
func checkArchive(layer io.Reader, secrets []builds.Variable) error {
	buffer := make([]byte, searchBytes)
	for archive := tar.NewReader(layer); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		name, err := findSecret(archive, secrets, buffer)
		if name != "" {
			return fmt.Errorf("it would have the secret %s in %.200q. If that is no secret, set it again with -plain", name, header.Name)
		} else if err != nil {
			return err
		}
	}
}

// findSecret returns the name of a secret that a file contains, or "".
func findSecret(file io.Reader, secrets []builds.Variable, buffer []byte) (string, error) {
	for kept := 0; ; kept = copy(buffer, buffer[len(buffer)-apps.MaxValueBytes:]) { // the reads overlap by the longest value
		n, err := io.ReadFull(file, buffer[kept:])
		for _, v := range secrets {
			if bytes.Contains(buffer[:kept+n], []byte(v.Value)) {
				return v.Name, nil
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return "", nil
		} else if err != nil {
			return "", err
		}
	}
}
