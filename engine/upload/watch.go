package upload

import (
	"io/fs"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/kinds"
)

// Limits of a watched directory.
const (
	MaxWatchedFiles = 20_000
	MaxWatchedBytes = 24 << 20
)

// Watch says how the files of a watched repository are planned or applied.
type Watch struct {
	// Path is the directory among the files. Name is that of their set, unless they have a block for it.
	Path, Name string
	// Set, unless it is empty, is the only one that they may name. Taken are those of other watches.
	Set   kinds.Key
	Taken []kinds.Key
	// Reason describes the releases.
	Reason string
	// Reset and Forecast are the options of steppe apply and plan.
	Reset, Forecast bool
	// Approved lets them remove what would otherwise wait for a person.
	Approved bool
	// Unreviewed, if it is not nil, has the files that a caller has changed who may not see what is sealed.
	Unreviewed map[string]bool
}

// Collect reads a directory to be watched. It follows the links to files, as far as the file system lets it.
func Collect(all fs.FS, dir string) (files []api.UploadedFile, err error) {
	size := int64(0)
	err = fs.WalkDir(all, dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == ".git" {
			return fs.SkipDir
		}
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := fs.Stat(all, name)
		if err != nil || !info.Mode().IsRegular() {
			return invalid("%s is a link to no file of the repository: put the files in its place", name)
		}
		size += info.Size()
		if size > MaxWatchedBytes || len(files) == MaxWatchedFiles {
			return errTooLarge()
		}
		data, err := fs.ReadFile(all, name)
		files = append(files, api.UploadedFile{Name: name, Base64: data, Executable: info.Mode()&0o100 != 0})
		return err
	})
	if err != nil {
		return nil, err
	}
	return files, CheckWatched(files)
}

func errTooLarge() error {
	return invalid("the directory has more than %d files or %d MiB: name a smaller one with -path", MaxWatchedFiles, MaxWatchedBytes>>20)
}

// CheckWatched is Check for the files of a watched directory.
func CheckWatched(files []api.UploadedFile) error {
	if len(files) == 0 {
		return invalid("the directory has no files")
	}
	size, err := checkFiles(files)
	if size > MaxWatchedBytes || len(files) > MaxWatchedFiles {
		return errTooLarge()
	}
	return err
}
