package builder

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
)

// These are the lengths from which a secret is searched for, with and without a name that says so. Everything from an env file is
// stored as a secret, and words such as "production" are in many files.
const (
	leastPassword = 10
	leastToken    = 16
)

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
	buffer := make([]byte, 16*apps.MaxValueBytes)
	for _, layer := range b.stages[len(b.stages)-1].layers {
		root := upper(layer.Dir)
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return errors.Join(err, context.Cause(ctx))
			}
			name, err := findSecret(path, secrets, buffer)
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

// findSecret returns the name of a secret that a file contains, or "".
func findSecret(path string, secrets []builds.Variable, buffer []byte) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	for offset := int64(0); ; offset += int64(len(buffer) - apps.MaxValueBytes) { // the reads overlap by the longest value
		n, err := f.ReadAt(buffer, offset)
		for _, v := range secrets {
			if bytes.Contains(buffer[:n], []byte(v.Value)) {
				return v.Name, nil
			}
		}
		if errors.Is(err, io.EOF) {
			return "", nil
		} else if err != nil {
			return "", err
		}
	}
}
