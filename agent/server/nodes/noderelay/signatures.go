package noderelay

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// signatureTime limits a plan's wait for registries. A node reads an image's signature before its layers, so it need not finish the pull.
const signatureTime = 5 * time.Second

// CheckSignatures refuses a job with a new image that its namespace's nodes would refuse as unsigned. An image whose signature cannot
// be read now passes, and is judged when it starts.
func (t *Routes) CheckSignatures(ctx context.Context, job *model.Job) error {
	snap := t.cfg.Store.Snapshot()
	rule := snap.Namespace(job.Namespace).SignedImages()
	if rule == nil {
		return nil
	}
	nodes, _ := containerNodes(snap, job.Namespace) // the namespace exists
	var judged []string
	if now := snap.Job(job.Namespace, job.ID); now != nil {
		judged = slices.Collect(images.Refs(now))
	}
	ctx, cancel := context.WithTimeout(ctx, signatureTime)
	defer cancel()
	for ref := range images.Refs(job) {
		held := strings.HasPrefix(ref, "localhost/") || images.Resolve(snap.Images(), ref, images.NextJob(job.Namespace), "") != nil
		if len(nodes) == 0 || held || strings.Contains(ref, "${") || slices.Contains(judged, ref) {
			continue
		}
		judged = append(judged, ref)
		ask := &msg.ImageInspectRequest{Ref: ref, Pull: true, NodeID: nodes[0], NamespaceIndex: snap.NamespaceIndex(job.Namespace)}
		ask.Namespace, ask.Trust = job.Namespace, &images.Trust{Keys: rule.Keys}
		if t.cfg.Login != nil {
			ask.Login, _ = t.cfg.Login(ctx, ref) // without it, the registry gives no verdict
		}
		_, err := msg.ClientImageInspect.Call(ctx, t.cfg.Server.ReadyNode(ask.NodeID), ask)
		if errtext.Unsigned.In(err) && !errtext.MirrorsVerdict.In(err) {
			return model.Errorf(model.CodeInvalid, "namespace %q refuses job %q: %v", job.Namespace, job.ID, err)
		}
	}
	return nil
}
