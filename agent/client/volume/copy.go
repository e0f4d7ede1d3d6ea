package volume

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
)

// ownerFile is stored next to the data of a volume that the storage plugin created, and names the node that last
// used it. It is copied with the data, which lets a backup be told apart from the stale copy left behind by a
// move.
const ownerFile = "last-node"

// ownerPath returns the path of a volume's ownerFile, or "" if the operator chose the volume's path.
func ownerPath(id, hostPath string) string {
	if home := homeOf(id, hostPath); home != "" {
		return filepath.Join(home, ownerFile)
	}
	return ""
}

// MarkOwner records in a file that this node uses the volume at hostPath. Errors are ignored and leave the file unchanged,
// because a full or read-only disk must not keep a task from its data.
func MarkOwner(id, hostPath, nodeID, nodeName string) {
	path := ownerPath(id, hostPath)
	if path == "" {
		return
	}
	text := nodeID + " " + nodeName + "\n"
	if before, _ := os.ReadFile(path); string(before) != text {
		_ = durable.WriteFile(path, []byte(text), 0o600)
	}
}

// Survey summarizes the files at hostPath without reading their contents. It counts only regular files and links, because copy
// tools differ in how they treat other file types.
func Survey(ctx context.Context, id, hostPath string) (*msg.VolumeCopy, error) {
	out := new(msg.VolumeCopy)
	owner, _ := os.ReadFile(ownerPath(id, hostPath)) // older agents did not write this file
	out.LastNodeID, out.LastNodeName, _ = strings.Cut(strings.TrimSpace(string(owner)), " ")
	root, err := filepath.EvalSymlinks(hostPath)
	if err != nil {
		return nil, err
	}
	digest := sha256.New()
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case os.IsNotExist(err): // a task has just removed it
			return nil
		case err != nil:
			return err
		case entry.IsDir() && path == filepath.Join(root, partialName):
			return fs.SkipDir
		case entry.Type() == fs.ModeSymlink:
			out.Files++
			fmt.Fprintf(digest, "%q link\n", strings.TrimPrefix(path, root))
		case entry.Type().IsRegular():
			info, err := entry.Info()
			if err != nil {
				return nil // removed meanwhile
			}
			out.Files++
			out.Bytes += info.Size()
			out.Changed = max(out.Changed, info.ModTime().Unix())
			fmt.Fprintf(digest, "%q %d\n", strings.TrimPrefix(path, root), info.Size())
		}
		return ctx.Err()
	})
	out.Digest = hex.EncodeToString(digest.Sum(nil))
	return out, err
}
