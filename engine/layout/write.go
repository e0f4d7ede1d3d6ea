package layout

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// listName is the file with the checksums of what export has written, in the form of sha256sum. Apply skips it for its dot.
const listName = ".steppe-export"

// Report says what became of the files, by their paths.
type Report struct {
	Written, Unchanged []string
	// Kept are the files that somebody has changed, and that differ from the cluster.
	Kept []string
	// Left are the files of earlier exports that this one does not have.
	Left []string
}

// Write puts files into a directory, which it creates if necessary.
func Write(dir string, files map[string][]byte) (report Report, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return report, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return report, err
	}
	defer root.Close()
	sums, err := readList(root)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, writeList(root, sums)) }() // also for the files before a failure
	for _, name := range seq.SortedKeys(files) {
		have, err := root.ReadFile(name)
		switch {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return report, err
		case err == nil && checksum(have) == checksum(files[name]):
			report.Unchanged = append(report.Unchanged, name)
		case err == nil && checksum(have) != sums[name]:
			report.Kept = append(report.Kept, name)
			continue
		default:
			if err := errors.Join(root.MkdirAll(path.Dir(name), 0o755), root.WriteFile(name, files[name], 0o644)); err != nil {
				return report, err
			}
			report.Written = append(report.Written, name)
		}
		sums[name] = checksum(files[name])
	}
	for _, name := range seq.Select(seq.SortedKeys(sums), func(name string) bool { return files[name] == nil }) {
		if _, err := root.Stat(name); err != nil {
			delete(sums, name)
			continue
		}
		report.Left = append(report.Left, name)
	}
	return report, nil
}

// checksum disregards the line ends that git gives a file on Windows.
func checksum(text []byte) string {
	return fmt.Sprintf("%x", sha256.Sum256(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))))
}

func readList(root *os.Root) (map[string]string, error) {
	text, err := root.ReadFile(listName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sums := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 2 {
			sums[fields[1]] = fields[0]
		}
	}
	return sums, nil
}

func writeList(root *os.Root, sums map[string]string) error {
	var text []byte
	for _, name := range seq.SortedKeys(sums) {
		text = fmt.Appendf(text, "%s  %s\n", sums[name], name)
	}
	return root.WriteFile(listName, text, 0o644)
}
