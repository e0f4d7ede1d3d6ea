package kubeconfig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
)

// maxLinks limits the symbolic links followed, to break cycles.
const maxLinks = 40

// mergeForUsers adds conf to the user's kubeconfig file. Under sudo it also adds it to the file of the user who ran sudo.
func mergeForUsers(o *base.IO, conf *config) error {
	inHome := filepath.Join(".kube", "config")
	path := cmp.Or(filepath.SplitList(os.Getenv("KUBECONFIG"))...)
	named := path != ""
	if !named {
		home, err := os.UserHomeDir()
		if err != nil {
			return fmt.Errorf("%w: name a file in KUBECONFIG", err)
		}
		path = filepath.Join(home, inHome)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	_, err = base.AlsoForSudoCaller(path, inHome, named, func(path string) error {
		if err := mergeFile(path, conf); err != nil {
			return fmt.Errorf("%s was not changed: %w", path, err)
		}
		o.Say("The context %q for %s is now the current one in %s.", conf.Current, conf.Clusters[0].Cluster.Server, path)
		return nil
	})
	return err
}

func mergeFile(path string, conf *config) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	path, err := followLinks(path)
	if err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // such as /dev/null, which a rename would replace
		return errors.New("it is not a regular file")
	}
	unlock, err := base.LockDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer unlock()
	text, err := durable.ReadFile(path)
	if err != nil {
		return err
	}
	if text, err = merge(text, conf); err != nil {
		return err
	}
	return replace(path, text)
}

// replace writes a file atomically. Unlike durable.WriteFile it picks an unused name for the temporary file, so that it
// overwrites nothing else in the user's directory.
func replace(path string, text []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".steppe-") // with mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// followLinks returns the file that path leads to, which need not exist.
func followLinks(path string) (string, error) {
	for range maxLinks {
		dir, name := filepath.Split(path)
		dir, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, name)
		info, err := os.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.Mode()&fs.ModeSymlink == 0 {
			return path, nil
		}
		if path, err = os.Readlink(path); err != nil {
			return "", err
		}
		if !filepath.IsAbs(path) {
			path = dir + string(filepath.Separator) + path // not filepath.Join, which would resolve ".." without following symlinks
		}
	}
	return "", errors.New("its symbolic links go round in a circle")
}

// merge returns a file's text with the entries of conf. It edits the syntax tree, so comments and unknown fields stay.
func merge(text []byte, conf *config) ([]byte, error) {
	var file, ours yaml.Node
	documents := yaml.NewDecoder(bytes.NewReader(text))
	err := documents.Decode(&file)
	switch {
	case errors.Is(err, io.EOF): // the file is empty or has only comments
		own, err := encode(conf)
		if len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
			text = append(text, '\n')
		}
		return append(text, own...), err
	case err != nil:
		return nil, err
	case !errors.Is(documents.Decode(new(yaml.Node)), io.EOF):
		return nil, errors.New("it has several YAML documents, and a kubeconfig has one")
	case file.Content[0].Kind != yaml.MappingNode:
		return nil, errors.New("it is not a kubeconfig")
	}
	if err := ours.Encode(conf); err != nil {
		return nil, err
	}
	root := file.Content[0]
	if kind := field(root, "kind"); kind != nil && kind.Value != conf.Kind {
		return nil, fmt.Errorf("it is not a kubeconfig: its kind is %q, not %s", kind.Value, conf.Kind)
	}
	for pair := range slices.Chunk(ours.Content, 2) {
		if err := mergeField(root, pair[0], pair[1], conf.Current); err != nil {
			return nil, err
		}
	}
	if text, err = encode(&file); err != nil {
		return nil, err
	}
	if err := yaml.Unmarshal(text, new(yaml.Node)); err != nil {
		return nil, fmt.Errorf("other entries refer to the one that would be replaced; choose another -name: %w", err)
	}
	return text, nil
}

// mergeField sets a field of root. If the field is a list, it replaces only the entries with the given name.
func mergeField(root, key, value *yaml.Node, name string) error {
	old := field(root, key.Value)
	switch {
	case old == nil:
		root.Content = append(root.Content, key, value)
	case value.Kind == yaml.ScalarNode || old.ShortTag() == "!!null":
		value.LineComment = old.LineComment
		*old = *value
	case old.Kind != yaml.SequenceNode:
		return fmt.Errorf("line %d: %s is not a list", old.Line, key.Value)
	default:
		named := func(e *yaml.Node) bool { n := field(e, "name"); return n != nil && n.Value == name }
		if len(old.Content) == 0 {
			old.Style = 0 // drop the flow style of an empty list, written as []
		}
		at := slices.IndexFunc(old.Content, named)
		if at < 0 {
			at = len(old.Content)
		} else {
			value.Content[0].HeadComment = old.Content[at].HeadComment
		}
		old.Content = slices.Insert(slices.DeleteFunc(old.Content, named), at, value.Content...)
	}
	return nil
}

// field returns the value of a mapping's key, or nil.
func field(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; mapping.Kind == yaml.MappingNode && i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}
