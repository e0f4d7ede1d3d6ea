package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/images"
)

// Images is the part of imagestore.Store that backups use.
type Images interface {
	ReadBlob(ctx context.Context, img *images.Image, blob images.Blob, consume func(io.Reader) error) error
}

// OpenBlob reads, from the backups, a blob of an image that a user loaded into the cluster. The reader works until ctx ends.
// Any server may call it, not only the leader.
func (h *Handlers) OpenBlob(ctx context.Context, blob images.Blob) (io.Reader, error) {
	c := h.cfg.Store.Snapshot().BackupConfig()
	if c == nil {
		return nil, errNotSetUp
	}
	s, err := h.open(ctx, c)
	if err != nil {
		return nil, err
	}
	next := s.Blobs().Pieces(ctx, engine.Blob(blob))
	return &msg.PartReader{Next: func() ([]byte, error) {
		piece, err := next()
		if errors.Is(err, engine.ErrDamaged) {
			return nil, model.Errorf(model.CodeNotFound, "%w", err)
		}
		return piece, err
	}}, nil
}

func loadedImages(snap *state.Snapshot) []*images.Image {
	return slices.Collect(seq.Filter(snap.Images(), func(i *images.Image) bool { return !i.Removed }))
}

func runImage(img *images.Image) engine.RunImage {
	return engine.RunImage{Digest: img.Key(), Name: img.String(), Blobs: seq.Map(img.Blobs, func(b images.Blob) engine.Blob { return engine.Blob(b) })}
}

// saveImages uploads the blobs that the backup destination lacks, and adds the fully stored images to the run's record. An
// image that is on no node any more is listed as not covered instead of failing the run, because a retry would not help.
func (r *run) saveImages(ctx context.Context, record *engine.Run) (failure error) {
	blobs := r.site.Blobs()
	for _, img := range loadedImages(r.cfg.Store.Snapshot()) {
		var unsaved error
		for _, b := range img.Blobs {
			has, err := blobs.Has(ctx, engine.Blob(b))
			if err != nil {
				return fmt.Errorf("the loaded images were not saved: %w", err)
			}
			if !has && unsaved == nil {
				unsaved = r.cfg.Images.ReadBlob(ctx, img, b, func(in io.Reader) error { return blobs.Save(ctx, engine.Blob(b), in) })
			}
		}
		savedTo := ""
		switch now := r.cfg.Store.Snapshot().Image(img.Key()); {
		case unsaved == nil:
			record.Images = append(record.Images, runImage(img))
			savedTo = r.config.Destination.String()
		case now != nil && !now.Removed && len(now.Holders) > 0:
			failure = cmp.Or(failure, fmt.Errorf("image %s was not saved: %w", img, unsaved))
		}
		unmarked := r.markImage(ctx, img.Key(), savedTo)
		failure = cmp.Or(failure, unmarked)
	}
	return failure
}

func (h *Handlers) markImage(ctx context.Context, digest, savedTo string) error {
	if img := h.cfg.Store.Snapshot().Image(digest); img == nil || img.Removed || img.SavedTo == savedTo {
		return nil
	}
	_, err := h.writer.Propose(ctx, "", &fsm.TrackImage{Digest: digest, SavedTo: &savedTo})
	return err
}

// pruneImages deletes unneeded image blobs. It keeps the blobs that a failed run stored for current images, so that the next run can resume.
func (r *run) pruneImages(ctx context.Context, kept []*engine.Run) error {
	needed := seq.Map(loadedImages(r.cfg.Store.Snapshot()), runImage)
	for _, run := range kept {
		needed = append(needed, run.Images...)
	}
	if err := r.mayWrite(ctx, r.site, r.config); err != nil {
		return err
	}
	return r.site.Blobs().Prune(ctx, needed)
}

// verifyImages reads the images of the newest backup run, and checks that all objects of older runs' images exist. It marks
// damaged runs. The error describes the newest run's damage, or why verification could not continue.
func (h *Handlers) verifyImages(ctx context.Context, s *site, found *findings) (damage error) {
	blobs, verdicts := s.Blobs(), map[engine.Blob]error{}
	for i, run := range slices.Backward(found.runs) {
		newest := i == len(found.runs)-1
		for _, img := range run.Images {
			err := checkImage(ctx, blobs, img, newest, verdicts)
			if err == nil {
				continue
			}
			if !errors.Is(err, engine.ErrDamaged) {
				return err
			}
			found.damaged[backupName{engine.StateRepository, run.State}] = true // this marks the whole run as damaged
			if err := h.markImage(ctx, img.Digest, ""); err != nil {
				return err
			}
			if newest {
				damage = cmp.Or(damage, fmt.Errorf("image %s: %w. Run steppe backup run, which stores it again", img.Name, err))
			}
		}
	}
	return damage
}

// checkImage checks each blob of an image that has not been checked yet. It continues past damage, so that one backup run can
// repair all of it.
func checkImage(ctx context.Context, blobs *engine.Blobs, img engine.RunImage, read bool, verdicts map[engine.Blob]error) (damage error) {
	for _, b := range img.Blobs {
		if _, seen := verdicts[b]; !seen {
			has, err := blobs.Has(ctx, b)
			if err == nil && (read || !has) {
				err = blobs.Verify(ctx, b)
			}
			if err != nil && !errors.Is(err, engine.ErrDamaged) {
				return err
			}
			verdicts[b] = err
		}
		damage = cmp.Or(damage, verdicts[b])
	}
	return damage
}

// uncoveredOfImages lists the images that cannot be backed up, and the data in volumes that are deleted together with their allocation.
func (h *Handlers) uncoveredOfImages(ctx context.Context, snap *state.Snapshot) (out []backup.Uncovered) {
	add := func(namespace, name, kind, remedy string) {
		if u := (backup.Uncovered{Namespace: namespace, Name: name, Kind: kind, Remedy: remedy}); !slices.Contains(out, u) {
			out = append(out, u)
		}
	}
	const load = "steppe image load ARCHIVE"
	for _, img := range loadedImages(snap) {
		switch {
		case len(img.Holders) > 0 || imagestore.IsSaved(snap, img):
		case img.Namespace != "":
			add(img.Namespace, img.String(), "lost image", imagestore.Remedy(img))
		default:
			add(model.DefaultNamespace, img.String(), "lost image", load)
		}
	}
	for job := range snap.Jobs(state.Range{}) {
		for _, ref := range imagestore.Unrecorded(snap, job) {
			add(job.Namespace, ref, "image of single nodes", load)
		}
	}
	for _, v := range anonymousVolumes(snap) {
		if v.path == "/" {
			add(v.namespace, v.task, "data outside of volumes", "see steppe app status")
		} else {
			add(v.namespace, v.task+":"+v.path, "image's VOLUME", "mount a named volume at "+v.path)
		}
	}
	return out
}

type anonymousVolume struct{ namespace, task, path string }

// anonymousVolumes returns those of all running instances, sorted and without repetitions.
func anonymousVolumes(snap *state.Snapshot) []anonymousVolume {
	found := map[string]anonymousVolume{}
	for a := range snap.Allocs(state.Range{}) {
		if a.Terminal() {
			continue
		}
		for name, t := range a.TaskStates {
			for _, path := range t.AnonymousVolumes {
				v := anonymousVolume{a.Namespace, a.JobID + "." + name, path}
				found[fmt.Sprint(v)] = v
			}
		}
	}
	return seq.Map(seq.SortedKeys(found), func(key string) anonymousVolume { return found[key] })
}
