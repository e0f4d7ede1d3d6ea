package compose

import (
	"archive/tar"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/model"
)

// The modes that a copy has unless the job says otherwise.
const usualFileMode, usualProgramMode fs.FileMode = 0o644, 0o755

// linuxPerm returns the mode that a file gets in a container. Windows has no bit for executables, so all
// its files are executable, as under Docker Desktop.
func linuxPerm(info os.FileInfo) os.FileMode {
	if runtime.GOOS == "windows" {
		return info.Mode().Perm() | 0o111
	}
	return info.Mode().Perm()
}

// usualMode returns the mode of a copy of a file or directory that nobody has restricted.
func usualMode(info os.FileInfo) fs.FileMode {
	if linuxPerm(info)&0o100 != 0 {
		return usualProgramMode
	}
	return usualFileMode
}

// isRestricted reports whether the usual mode would grant more than the file's own. Modes that grant more than it are not kept,
// because they follow from the umask of whoever has checked the project out.
func (p *project) isRestricted(info os.FileInfo) bool {
	return !p.options.Copied && usualMode(info)&^linuxPerm(info) != 0
}

// hasOwners reports whether the owners of the project's files are users that containers have too.
func (p *project) hasOwners() bool { return runtime.GOOS == "linux" && !p.options.Copied }

func setMode(template *convert.Block, mode fs.FileMode) {
	template.Set("perms", fmt.Sprintf("%04o", mode))
}

func setOwner(template *convert.Block, info os.FileInfo) {
	if h, err := tar.FileInfoHeader(info, ""); err == nil { // a portable way to get the owner
		setNonZero(template, "uid", h.Uid)
		setNonZero(template, "gid", h.Gid)
	}
}

// copyMode gives the template of a copy the mode of the original. The owner matters if that is restricted, or if the container writes the copy.
func (p *project) copyMode(template *convert.Block, original string, written bool) {
	switch info, err := confine.Stat(original); {
	case err != nil:
	case written || p.isRestricted(info):
		setMode(template, linuxPerm(info))
		if p.hasOwners() || written && !p.isRestricted(info) {
			setOwner(template, info)
		}
	case usualMode(info) != usualFileMode:
		setMode(template, usualMode(info))
	}
}

// markedDirectories returns the directories of a mount that need a model.DirectoryMark with their mode, by relative path. Without one,
// a copy has the usual mode, and all users of the container can write to a directory in the project's volume.
func (s *service) markedDirectories(b *bindMount, written bool) []string {
	if _, isFile := b.files["."]; isFile {
		return nil
	}
	dirs := map[string]bool{".": true}
	for name := range b.files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	if written && s.p.hasOwners() {
		return keys(dirs)
	}
	return slices.DeleteFunc(keys(dirs), func(dir string) bool {
		info, err := confine.Stat(filepath.Join(b.Source, dir))
		return err != nil || !s.p.isRestricted(info)
	})
}

// markText is the template of a mark, which is an empty file.
const markText = "{{/* the mode of this directory */}}"

func (s *service) markDirectory(b *bindMount, source, dir string, written bool) {
	t := s.task.Add("template").Set("destination", convert.Literal(path.Join(source, dir, model.DirectoryMark))).Set("data", markText)
	setMode(t, usualProgramMode) // of a directory that does not exist
	s.p.copyMode(t, filepath.Join(b.Source, dir), written)
}
