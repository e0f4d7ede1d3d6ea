package volume

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
)

// Import is "volume import".
var Import = &base.Command{
	Name: "volume import", Synopsis: "Fill a host volume from a tar archive", Args: "VOLUME [FILE]", MinArgs: 1, MaxArgs: 2,
	Long: `The archive may be compressed with gzip or zstd. Without FILE, or with -, it is read from standard input.
If there is no such volume, it is made. Otherwise the command asks first: the tasks that use the volume are restarted, ` +
		`and its old data is set aside on its node. Nothing changes unless the whole archive arrives.`,
	Example: "steppe volume import uploads uploads.tar.gz\ndocker cp -a db:/var/lib/postgresql/data - | steppe volume import pgdata -strip 1",
	New:     func() base.Runner { return &importer{} },
}

// undoTimeout bounds the deletion of a volume that was made for an import which has failed.
const undoTimeout = 10 * time.Second

type importer struct {
	node  string
	strip uint
	yes   bool
}

func (im *importer) Flags(fs *flag.FlagSet) {
	fs.StringVar(&im.node, "node", "", "The `node` that has the volume, or is to get it.")
	fs.UintVar(&im.strip, "strip", 0, "Remove this `number` of leading directories from each name, as tar's --strip-components does.")
	fs.BoolVar(&im.yes, "yes", false, "Replace the data of an existing volume without asking.")
}

func (im *importer) Run(ctx context.Context, o *base.IO, args []string) error {
	file := append(args, "-")[1]
	archive, err := openArchive(o, file)
	if err != nil {
		return err
	}
	defer archive.Close()
	v, err := findForArchive(ctx, o, args[0], im.node, true)
	isNew := errors.As(err, new(noVolumeError))
	if isNew {
		v, err = im.create(ctx, o, args[0])
	} else if err == nil {
		err = im.confirm(ctx, o, v, file)
	}
	if err != nil {
		return err
	}
	result, err := o.Client.Volumes().Import(ctx, v.Namespace, v.ID, archive, int(im.strip))
	if err != nil && isNew {
		undoCreate(ctx, o, v)
	}
	if errors.Is(err, syscall.EPIPE) { // EPIPE would be mistaken for a closed stdout, which counts as success
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	if err != nil {
		return err
	}
	sayWarnings(o, result.Warnings)
	o.Say("Imported %d files (%s) into volume %s on node %s", result.Files, base.Bytes(result.Size), base.Clean(v.Name), base.Clean(v.NodeName))
	if result.SetAside != "" && !isNew {
		o.Say("Its old data is set aside there in %s", base.Clean(result.SetAside))
	}
	return follow.Aftermath(ctx, o, result.Operation)
}

func openArchive(o *base.IO, file string) (io.ReadCloser, error) {
	if file == "-" && base.Terminal(o.In) != nil {
		return nil, model.Errorf(model.CodeInvalid, "name the FILE of the archive, or pipe it in")
	}
	if file == "-" {
		return io.NopCloser(o.In), nil
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, model.Errorf(model.CodeInvalid, "%s is a directory: pipe its files in with tar -C DIRECTORY -c .", file)
	}
	return os.Open(file)
}

// create creates the volume. It refuses if one with that name exists already, because jobs could then get the wrong one.
func (im *importer) create(ctx context.Context, o *base.IO, name string) (*model.HostVolume, error) {
	v := &model.HostVolume{Name: name}
	if im.node != "" {
		n, err := o.Node(ctx, im.node)
		if err != nil {
			return nil, err
		}
		v.NodeID = n.ID
		all, err := listVolumes(ctx, o, "", nil)
		if err != nil {
			return nil, err
		}
		if all.where(func(other string) bool { return other == name }).count() > 0 {
			return nil, model.Errorf(model.CodeConflict,
				"volume %q exists, but not on node %s: leave out -node, or first make a second one with steppe volume create -node", name, base.Clean(n.Name))
		}
	}
	made, err := o.Client.Volumes().Create(ctx, v)
	if err != nil {
		return nil, err
	}
	return made.Volume, nil
}

// undoCreate deletes a newly created volume after a failed import, so that no job starts on it without its data.
func undoCreate(ctx context.Context, o *base.IO, v *model.HostVolume) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if err := o.Client.Volumes().Erase(ctx, v.Namespace, v.ID, false); err != nil {
		o.Say("Warning: the new volume %s stays, and is empty: %v", base.Clean(v.Name), err)
	}
}

func (im *importer) confirm(ctx context.Context, o *base.IO, v *model.HostVolume, file string) error {
	if im.yes {
		return nil
	}
	effect := fmt.Sprintf("volume %s exists on node %s. The import restarts the tasks that use it, and sets its data aside",
		base.Clean(v.Name), base.Clean(v.NodeName))
	if file == "-" {
		return model.Errorf(model.CodeConflict, "%s. To do that, add -yes", effect)
	}
	o.Say("The %s.", effect)
	fmt.Fprint(o.Err, "Go on? [y/N] ")
	answer, err := o.ReadLine(ctx)
	if err != nil {
		return err
	}
	if !strings.HasSuffix(answer, "\n") {
		fmt.Fprintln(o.Err)
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	if answer != "y" && answer != "yes" {
		return model.Errorf(model.CodeConflict, "nothing was imported; -yes does it without asking")
	}
	return nil
}
