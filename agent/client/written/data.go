package written

import (
	"io/fs"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// maxBuildDepth is how far into generated code the search for data goes.
const maxBuildDepth = 2

// findData returns the places in a writable layer that have uploads or a database. It goes by names and first bytes.
// Other files are no reason to tie an app to a node, or to stop its release.
func findData(layer string, below image) (list []apps.Data) {
	root, err := os.OpenRoot(layer)
	if err != nil {
		return nil
	}
	defer root.Close()
	s := &search{root: root, image: below, found: map[string]apps.DataKind{}}
	s.walk("/", place{})
	for _, name := range seq.SortedKeys(s.found) {
		d := apps.Data{Path: name, Kind: s.found[name]}
		isCovered := slices.ContainsFunc(list, func(above apps.Data) bool { return above.CanBeVolume() && subpath.Below(name, above.Path) })
		if !isCovered {
			list = append(list, d)
		}
	}
	return list[:min(len(list), maxFolders)]
}

type search struct {
	root    *os.Root
	image   image
	found   map[string]apps.DataKind
	entries int
}

// place is what the directories above a file tell about it.
type place struct {
	// home is the directory that could be the file's volume, or "". ofUploads is set if its name says what it is for.
	home      string
	ofUploads bool
	// built counts the directories since one with generated code.
	built int
}

func (s *search) walk(dir string, p place) {
	f, err := s.root.OpenFile("."+dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer f.Close()
	entries, _ := f.ReadDir(maxEntries) // the container may be running, so what cannot be read is passed over
	// Files come first, because a database decides how its folder is kept.
	for _, e := range entries {
		if name := path.Join(dir, e.Name()); e.Type().IsRegular() && !isScratch(name, false) {
			s.judge(name, e, p)
		}
	}
	for _, e := range entries {
		s.entries++
		name := path.Join(dir, e.Name())
		isDecided := s.found[p.home] != "" && strings.Count(dir, "/") > strings.Count(p.home, "/")
		if isDecided || s.entries > maxEntries || strings.Count(name, "/") > maxDepth {
			return
		}
		if !e.IsDir() || isScratch(name, true) {
			continue
		}
		if next := s.enter(name, p); next.built <= maxBuildDepth+1 {
			s.walk(name, next)
		}
	}
}

// enter returns the place of the files in a directory.
func (s *search) enter(dir string, p place) place {
	base := path.Base(dir)
	isBundledMedia := p.built > 0 && !strings.Contains(base, "upload") && base != "data"
	switch {
	case p.ofUploads:
		return p
	case isAmong(uploadDirs, base) && !isBundledMedia && s.hidesNothing(dir, true):
		return place{home: dir, ofUploads: true}
	case p.built > 0:
		return place{built: p.built + 1}
	case isAmong(buildDirs, base), base == "static" && s.hasWrittenCode(dir):
		return place{built: 1}
	case isAmong(siteDirs, base):
		return p
	case p.home == "" && s.hidesNothing(dir, false) && !s.hasWrittenCode(dir):
		return place{home: dir}
	}
	return p
}

func (s *search) hasWrittenCode(dir string) bool {
	return anyFile(s.root, dir, func(name string) bool { return hasType(codeTypes, name) })
}

// hidesNothing reports whether a volume at a directory would leave the app what later images bring. A directory for uploads may have samples.
func (s *search) hidesNothing(dir string, ofUploads bool) bool {
	if apps.HoldsCode(dir) {
		return false
	}
	if s.image == nil {
		return ofUploads || !s.isFromImage(dir)
	}
	return !s.image.anyFile(dir, func(name string) bool {
		_, err := s.root.Lstat("." + name)
		isOverwritten := err == nil
		isSample := ofUploads && !hasType(codeTypes, name) && !hasType(configTypes, name)
		return !isOverwritten && !isSample && !isPlaceholder(name)
	})
}

func (s *search) isFromImage(dir string) bool {
	f, err := s.root.Open("." + dir)
	if err != nil {
		return true
	}
	defer f.Close()
	return isFromImage(f)
}

// judge notes where a file is to be kept, if it is data.
func (s *search) judge(name string, e fs.DirEntry, p place) {
	isOneFile := hasType(databaseTypes, name) || isAmong(databaseNames, e.Name()) || isState(name)
	isPart := hasType(databaseParts, name) || e.Name() == "PG_VERSION"
	isDatabase := isPart || isOneFile && !(p.ofUploads && path.Ext(name) == ".csv")
	if s.found[p.home] == apps.DataExclusive || s.found[p.home] != "" && !isDatabase {
		return
	}
	info, err := e.Info()
	if err != nil || info.Size() == 0 {
		return
	}
	sqlite := isSQLite(s.root, name, info.Size())
	switch {
	case p.home != "" && isDatabase && !sqlite:
		s.found[p.home] = apps.DataExclusive
	case p.home != "" && (sqlite || p.hasAsUpload(name) || s.isMedia(name)):
		s.found[p.home] = apps.DataFolder
	case p.home != "":
	case sqlite:
		s.found[name] = apps.DataSQLite
	case p.built > 0:
	case isOneFile:
		s.found[name] = apps.DataFile
	case isPart || s.isMedia(name):
		s.found[path.Dir(name)] = apps.DataAmongCode
	}
}

// isMedia reports whether a file is a picture, a recording or a document. One whose name has no type is judged by its first bytes.
func (s *search) isMedia(name string) bool {
	if path.Ext(name) != "" {
		return hasType(mediaTypes, name)
	}
	const sniffed = 512
	kind := http.DetectContentType(readStart(s.root, name, sniffed))
	class, _, _ := strings.Cut(kind, "/")
	return kind == "application/pdf" || isAmong(" image audio video ", class)
}

// isState reports whether a file is JSON in a directory for data. Apps write such a file whole, so two of them would undo each other's changes.
func isState(name string) bool {
	return path.Ext(name) == ".json" && path.Base(path.Dir(name)) == "data"
}

// hasAsUpload reports whether a file in the place's home looks like one that a user has sent.
func (p place) hasAsUpload(name string) bool {
	if p.ofUploads {
		return true
	}
	isOfTool := strings.Contains(name, "/.") || subpath.Below(name, "/etc")
	if path.Ext(name) == "" { // programs keep their own state in such files
		return !isOfTool && !apps.IsAmong(name, []string{"/home", "/opt", "/root", "/usr/local", "/usr/share", "/var/lib", "/var/spool"})
	}
	return !isOfTool && !hasType(configTypes, name)
}
