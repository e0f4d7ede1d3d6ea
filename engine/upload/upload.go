// Package upload is the contract between an agent and the process that it starts to convert, plan or apply uploaded files.
//
// That process runs the code of steppe apply, whose libraries open any path that an uploaded file names. So it runs in a chroot
// that contains only the upload and a socket.
//
// Contract and invariants:
//
//   - The process gets a Request on standard input, and writes an Outcome to standard output.
//   - It parses no file before Confine has succeeded. An agent that is not root needs user namespaces for that.
//   - It has no environment and no token. The agent answers the socket with the rights of the request's caller.
package upload

import (
	"encoding/json"
	"io/fs"
	"path"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

const (
	// Program is the command-line argument that runs the binary as the helper process for uploads.
	Program = "__apply"
	// Socket is the name of the API socket in the helper process's initial working directory.
	Socket = "api.sock"
)

// Limits of an upload.
const (
	MaxFiles     = 500
	MaxBytes     = 6 << 20 // total of all files; small enough to fit a request as Base64
	MaxNameBytes = 255
	MaxVars      = 1000
)

// Mode says whether the process converts, plans or applies the files.
type Mode string

// The modes in which an upload can be processed.
const (
	Convert Mode = "convert"
	Plan    Mode = "plan"
	Apply   Mode = "apply"
)

// Request describes the upload that one helper process is to convert, plan or apply.
type Request struct {
	Mode              Mode
	Region, Namespace string
	Upload            api.Upload
	// Watch is set for the files of a watched repository.
	Watch *Watch
}

// Outcome has either an api.ApplyResult or an error.
type Outcome struct {
	Result json.RawMessage `json:",omitempty"`
	Code   model.Code      `json:",omitempty"`
	Error  string          `json:",omitempty"`
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// Check refuses an upload that is malformed or too large. It does not look into the files.
func Check(u *api.Upload) error {
	switch {
	case (len(u.Files) == 0) == (u.Image == nil):
		return invalid("give either Files or Image")
	case u.Image != nil && (u.Set != "" || u.Prune || len(u.Vars) > 0):
		return invalid("Set, Vars and Prune are for Files, not for Image")
	case u.Prune && u.Set == "":
		return invalid("Prune needs Set, which says whose jobs and variables may be removed")
	case len(u.Files) > MaxFiles:
		return invalid("there are %d files, and the limit is %d: leave out what the job files, manifests and Compose files do not name", len(u.Files), MaxFiles)
	case len(u.Vars) > MaxVars:
		return invalid("there are %d Vars, and the limit is %d", len(u.Vars), MaxVars)
	}
	for name := range u.Vars {
		if name == "" || strings.Contains(name, "=") {
			return invalid("%.100q cannot name one of Vars: a name is not empty, and has no =", name)
		}
	}
	size, err := checkFiles(u.Files)
	if size > MaxBytes {
		return invalid("the files have %d KiB together, and the limit is %d MiB: put large files into an image, or download them with an artifact block",
			size>>10, MaxBytes>>20)
	}
	return err
}

// checkFiles checks the names of files, and returns their size.
func checkFiles(files []api.UploadedFile) (size int, err error) {
	names := map[string]bool{}
	for _, f := range files {
		odd := strings.ContainsFunc(f.Name, func(r rune) bool { return r == '\\' || unicode.IsControl(r) })
		switch {
		case len(f.Name) > MaxNameBytes:
			return 0, invalid("the file name %.60q... is longer than the limit of %d bytes", f.Name, MaxNameBytes)
		case odd || !fs.ValidPath(f.Name) || f.Name == "." || f.Name == "-":
			return 0, invalid("%q cannot name a file: write a relative path such as conf/app.yaml, with slashes and without . or ..", f.Name)
		case names[f.Name]:
			return 0, invalid("two files are called %q", f.Name)
		case f.Content != "" && len(f.Base64) > 0:
			return 0, invalid("the file %q has both Content and Base64: give one", f.Name)
		}
		names[f.Name] = true
		size += len(f.Content) + len(f.Base64)
	}
	for _, f := range files {
		for dir := path.Dir(f.Name); dir != "."; dir = path.Dir(dir) {
			if names[dir] {
				return 0, invalid("%q is both a file and the directory of %q", dir, f.Name)
			}
		}
	}
	return size, nil
}
