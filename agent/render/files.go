package render

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Instance provides what templates read besides their Source.
type Instance interface {
	// Data returns the items of a variable, or nil if there is none. For an empty ConfigMap or Secret they are empty and not
	// nil. The values of the keys in binary are base64.
	Data(path string) (items map[string]string, binary map[string]bool, err error)
	// Pod returns the instance's current labels and annotations. It never returns nil.
	Pod() *model.AllocPod
	// Token returns the current token of one of the task's identities, or "".
	Token(name string) string
	// SetsEnv reports whether the task's env block has a variable.
	SetsEnv(name string) bool
}

func (r *run) fileFunctions() functions {
	return functions{
		"filesOf":         func(name string) map[string]string { return r.data(name, true, true) },
		"optionalFilesOf": func(name string) map[string]string { return r.data(name, false, true) },
		"textsOf":         func(name string) map[string]string { return r.data(name, true, false) },
		"optionalTextsOf": func(name string) map[string]string { return r.data(name, false, false) },
		"toFile":          toFile,
		"toEnv":           r.toEnv,
		"podLabels":       func(key ...string) string { return listed(r.in.Instance.Pod().Labels, key) },
		"podAnnotations":  func(key ...string) string { return listed(r.in.Instance.Pod().Annotations, key) },
		"podUID":          func() string { return r.in.Instance.Pod().UID },
		"identityToken": func(name string) string {
			token := r.in.Instance.Token(name)
			if token == "" {
				r.miss(name, "the token of the identity %s", name)
			}
			return token
		},
		"localPath": func(name string) string {
			if name != "" && !filepath.IsLocal(name) || strings.Contains(name, ":") {
				r.miss("", "a relative path that stays inside its volume and has no colon, in place of %.100q", name)
			}
			return path.Clean(name)
		},
	}
}

// data returns all items of a variable for the name "PATH/", or one for "PATH/KEY". Binary values are decoded if they are
// wanted, and otherwise left out.
func (r *run) data(name string, required, wantsBinary bool) map[string]string {
	variable, only := path.Split(name)
	variable = strings.TrimSuffix(variable, "/")
	items, binary, err := r.in.Instance.Data(variable)
	switch _, has := items[only]; {
	case err != nil:
		r.miss(name, "variable %s (%v)", variable, err)
	case required && items == nil:
		r.miss(name, "variable %s (steppe var put %[1]s KEY=VALUE)", variable)
	case required && only != "" && !has:
		r.miss(name, "item %s of variable %s", only, variable)
	}
	out := map[string]string{}
	for key, text := range items {
		if only != "" && key != only || !wantsBinary && (binary[key] || strings.Contains(text, "\x00")) {
			continue
		}
		out[key] = text
		if !binary[key] {
			continue
		}
		if decoded, err := base64.StdEncoding.DecodeString(text); err == nil { // steppe var put may have written plain text
			out[key] = string(decoded)
		}
	}
	if required && only == "" {
		r.absent.remember(variable, out)
	}
	return out
}

// toEnv prints values for a template with env = true. It leaves out those that the task's env block sets.
func (r *run) toEnv(prefix string, values map[string]string) string {
	room(len(values), len(prefix))
	var out strings.Builder
	for _, key := range seq.SortedKeys(values) {
		if !r.in.Instance.SetsEnv(prefix+key) && !strings.Contains(key, "=") {
			name, _ := json.Marshal(prefix + key) // strings always encode
			value, _ := json.Marshal(values[key])
			fmt.Fprintf(&out, "%s=%s\n", name, value)
		}
	}
	return out.String()
}

// listed returns the value of a key or, without one, a line KEY="VALUE" for each entry.
func listed(all map[string]string, key []string) string {
	if len(key) > 0 {
		return all[key[0]]
	}
	return strings.Join(seq.Map(seq.SortedKeys(all), func(k string) string { return fmt.Sprintf("%s=%q", k, all[k]) }), "\n")
}

// File is one file of a template with directory = true.
type File struct {
	Data []byte
	Mode fs.FileMode
}

const (
	fileFormat = "%q %o %q\n"
	maxFiles   = 10_000
)

// toFile prints a file for Files to read. Its arguments are a name, optionally a mode, and the content.
func toFile(name string, rest ...string) (string, error) {
	if len(rest) != 1 && len(rest) != 2 {
		return "", errors.New(`it takes a name, optionally a mode such as "0600", and the content`)
	}
	mode := int64(-1)
	if len(rest) == 2 {
		given, err := strconv.ParseUint(rest[0], 8, 9)
		if err != nil {
			return "", errors.New(`the mode must be from "0000" to "0777"`)
		}
		mode = int64(given)
	}
	return fmt.Sprintf(fileFormat, name, mode, base64.StdEncoding.EncodeToString([]byte(rest[len(rest)-1]))), nil
}

// Files reads the output of a template with directory = true. Files without a mode get the usual one. Of two with the same
// name, the later counts.
func Files(text string, usual fs.FileMode) (map[string]File, error) {
	files := map[string]File{}
	entries := 0
	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		var name, encoded string
		var mode int
		_, unread := fmt.Sscanf(line, fileFormat, &name, &mode, &encoded)
		data, err := base64.StdEncoding.DecodeString(encoded)
		name = path.Clean(name)
		entries += 1 + strings.Count(name, "/")
		switch {
		case unread != nil || err != nil:
			return nil, errors.New("directory = true, but the output has text that toFile did not print")
		case !filepath.IsLocal(name) || name == "." || strings.HasPrefix(name, ".."):
			return nil, fmt.Errorf("the file name %.100q must be relative, and not begin with two dots", name)
		case entries > maxFiles:
			return nil, fmt.Errorf("a directory has at most %d files, counting each part of their paths", maxFiles)
		case mode < 0:
			mode = int(usual)
		}
		files[name] = File{data, fs.FileMode(mode).Perm()}
	}
	return files, nil
}
