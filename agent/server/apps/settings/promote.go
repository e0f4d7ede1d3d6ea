package settings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/verdict"
)

// promotion is a draft that gives its app the code of another app's live release.
type promotion struct {
	*draft
	from *apps.Record
	// main is the other app's main service. code are all its services that run the same image, or one that it has built or pushed.
	main apps.Unit
	code []apps.Unit
	jobs []*model.Job
	// copies has the references that this namespace got for the images, by digest.
	copies map[string]string
}

func (h *Handlers) promote(ctx context.Context, r *msg.AppPromoteRequest) (*msg.AppChangeResponse, error) {
	source := cmp.Or(r.From.Namespace, r.RequestNamespace())
	for _, capability := range []acl.Capability{acl.SubmitJob, acl.ReadJob} {
		if err := rpc.Can(acl.Namespace, capability).Check(rpc.PrincipalOf(ctx), source); err != nil {
			return nil, err
		}
	}
	if source == model.AllNamespaces || source == r.RequestNamespace() && r.From.App == r.Name {
		return nil, invalid("a promotion needs two apps, such as staging/shop and production/shop")
	}
	return h.commit(ctx, r.WriteOptions, r.Name, func(d *draft) error {
		d.write.DryRun, d.force = r.From.DryRun, r.From.Force
		p := &promotion{draft: d, copies: map[string]string{}}
		if d.snap.Namespace(d.namespace) == nil {
			return model.Errorf(model.CodeNotFound, "namespace %q not found: make it with steppe namespace apply", d.namespace)
		}
		if err := p.readSource(source, r.From.App); err != nil {
			return err
		}
		reason := cmp.Or(r.From.Reason, fmt.Sprintf("promoted from %s v%d", p.source(), p.from.Number))
		err := d.open(r.Name, "")
		if model.CodeOf(err) == model.CodeNotFound || err == nil && d.role != "" {
			err = p.begin(ctx, r.Name, reason)
		} else if err == nil {
			err = p.update(ctx, reason)
		}
		if err != nil {
			return err
		}
		d.intent.Deploy = &apps.Deploy{Commit: p.from.Commit, BuildArgs: recordOf(d.snap, source, p.from.App).BuildArgs, Force: d.force}
		p.warnOfBuiltIn()
		return nil
	})
}

// source names the other app.
func (p *promotion) source() string { return p.from.Namespace + "/" + p.from.App }

func (p *promotion) readSource(namespace, name string) error {
	app, err := releases.Find(p.snap, namespace, name)
	if err != nil {
		return fmt.Errorf("in namespace %q: %w", namespace, err)
	}
	history := releases.HistoryOf(p.snap, namespace, app)
	if p.from = history.Live(); p.from == nil {
		return conflict("%s/%s has no live release: see steppe releases %s", namespace, app, hint.InNamespace(namespace, app))
	}
	if active := history.Active(); active != nil {
		p.warn("v%d of %s/%s is still %s, so this is the code of v%d", active.Number, namespace, app, active.Status, p.from.Number)
	}
	for _, part := range p.from.Parts {
		if job := cmp.Or(p.from.Job(part.Job), p.snap.JobVersion(namespace, part.Job, part.Version)); job != nil && job.ActsFor == nil {
			p.jobs = append(p.jobs, job)
		}
	}
	if p.main, err = (&apps.Target{App: app, Jobs: p.jobs}).Lead(); err != nil || p.main.Image() == "" || verdict.IsDatabase(p.main.Job) {
		return invalid("%s/%s has no main service that runs an image of its code: use steppe set -image for each service", namespace, app)
	}
	p.code = seq.Select(apps.Units(p.jobs...), func(u apps.Unit) bool { return u.Image() == p.main.Image() || p.ownImage(u) != nil })
	return nil
}

// digestOf returns the image that a service of the other app runs, or "" if that is not known.
func (p *promotion) digestOf(u apps.Unit) string {
	name := images.Written(u.Job, u.Group, u.Task)
	if digest := images.Canonical(name); images.IsDigest(digest) {
		return digest
	}
	return cmp.Or(p.from.Digests(u.Job.ID)[name], releases.Digests(p.snap, u.Job)[name])
}

// ownImage returns the record of that image, or nil if the app's namespace has neither built nor pushed it.
func (p *promotion) ownImage(u apps.Unit) *images.Image {
	if img := p.snap.ImageIn(p.from.Namespace, p.digestOf(u)); img != nil && img.OwnedBy(p.from.Namespace) {
		return img
	}
	return nil
}

// imageOf returns the reference by which this namespace runs the image of a service of the other app.
func (p *promotion) imageOf(ctx context.Context, u apps.Unit) (ref string, err error) {
	digest, name := p.digestOf(u), images.Written(u.Job, u.Group, u.Task)
	if digest == "" {
		return "", conflict("%s of %s has not run, so it is not known which image %s was", u.Name(), p.source(), name)
	}
	if p.copies[digest] != "" {
		return p.copies[digest], nil
	}
	name, _, _ = strings.Cut(name, "@")
	if img := p.ownImage(u); img != nil {
		name, err = p.Images.Promote(ctx, img, name, p.namespace, p.write.DryRun)
	} else {
		err = releases.CheckImages(p.snap, p.from, u.Job.ID)
	}
	p.copies[digest] = name + "@" + digest
	return p.copies[digest], err
}

// counterparts returns, for each of the app's services that gets new code, the service of the other app that has it.
func (p *promotion) counterparts(main apps.Unit) (map[apps.Unit]apps.Unit, error) {
	own := seq.Select(apps.Units(p.app.Jobs...), func(u apps.Unit) bool { return u.Image() != "" && locked(p.snap, u.Job) == "" })
	pairs, byImage := map[apps.Unit]apps.Unit{}, map[string]apps.Unit{}
	for _, u := range own {
		from, found := namesake(apps.Units(p.jobs...), u)
		if !found {
			continue
		}
		// A service with data, such as a database in a Compose file, is not restarted for a newer image that nobody has asked for.
		stateless := len(u.Task.VolumeMounts) == 0 && u.Task.Config["volumes"] == nil && u.Task.Config["mount"] == nil
		if slices.Contains(p.code, from) || stateless && images.Repository(u.Image()) == images.Repository(from.Image()) {
			pairs[u], byImage[u.Image()] = from, from
		} else if digest := p.digestOf(from); digest != releases.Digests(p.snap, u.Job)[images.Written(u.Job, u.Group, u.Task)] {
			p.warn("%s keeps its image %s, and that of %s is %s. To change it: steppe set -image", u.Name(), u.Image(), p.source(), from.Image())
		}
	}
	if _, found := namesake(own, p.main); !found { // then only apps of one image can be matched
		if !oneImage(own) || !oneImage(apps.Units(p.jobs...)) {
			return nil, conflict("%s has no service %q, so it is not clear which should get that image: give it with steppe set APP/SERVICE -image",
				p.app.App, p.main.Name())
		}
		byImage[main.Image()] = p.main
	}
	for _, u := range own {
		if from, found := byImage[u.Image()]; found && pairs[u].Job == nil {
			pairs[u] = from
		}
	}
	return pairs, nil
}

// namesake finds the service that has the name of another, or for source code its process.
func namesake(units []apps.Unit, of apps.Unit) (u apps.Unit, found bool) {
	i := slices.IndexFunc(units, func(u apps.Unit) bool {
		return u.Image() != "" && u.Process() == of.Process() && (u.Process() != "" || u.Name() == of.Name())
	})
	if i < 0 {
		return u, false
	}
	return units[i], true
}

func oneImage(units []apps.Unit) bool {
	return !slices.ContainsFunc(units, func(u apps.Unit) bool { return u.Image() != units[0].Image() })
}

// update releases the code in an app that has had a release.
func (p *promotion) update(ctx context.Context, reason string) error {
	own, err := p.services()
	if err != nil {
		return err
	}
	main := own[0]
	if main.Image() == "" || verdict.IsDatabase(main.Job) || len(p.app.Named) > 0 {
		return invalid("%s is not a whole app that runs an image of its code", main.Name())
	}
	pairs, err := p.counterparts(main)
	if err != nil {
		return err
	}
	for _, u := range seq.Select(apps.Units(p.app.Jobs...), func(u apps.Unit) bool { return pairs[u].Job != nil }) {
		if err := p.give(ctx, u, pairs[u]); err != nil {
			return err
		}
		p.intent.Commands[u.Job.ID] = apps.ReleaseCommand(u.Job)
	}
	if err := p.release(ctx, reason); err != nil {
		return err
	}
	sources := slices.Collect(maps.Values(pairs))
	for _, u := range seq.Select(p.code, func(u apps.Unit) bool { return !slices.Contains(sources, u) }) {
		if u.Process() == "" || main.Process() == "" || p.app.App != p.from.App || p.snap.Job(p.namespace, u.Job.ID) != nil {
			p.warn("%s has %s, which is not promoted, because %s does not run it", p.source(), u.Name(), p.app.App)
		} else if err := p.addCopy(ctx, u); err != nil {
			return err
		}
	}
	return p.checkLive()
}

// checkLive refuses a promotion that changes nothing, unless the code that the app has is live. A pipeline may be repeating one that failed.
func (p *promotion) checkLive() error {
	h := releases.HistoryOf(p.snap, p.namespace, p.app.App)
	if len(p.write.Jobs) > 0 || h.Present != nil && h.Present == h.Live() {
		return nil
	}
	return conflict("%s has that code already, but it is not live: see steppe releases %s", p.app.App, hint.InNamespace(p.namespace, p.app.App))
}

// give has a service run the image of another. The commands of a Procfile belong to that code, so they come with it.
func (p *promotion) give(ctx context.Context, u, from apps.Unit) error {
	ref, err := p.imageOf(ctx, from)
	if err != nil {
		return err
	}
	if p.ownImage(from) == nil && p.digestOf(from) == releases.Digests(p.snap, u.Job)[images.Written(u.Job, u.Group, u.Task)] {
		return nil // a proxy from a registry is not restarted only to get a digest into its name
	}
	if images.Canonical(u.Image()) != images.Canonical(ref) {
		u.Set(apps.KindImage, ref)
	}
	switch {
	case u.Process() == "":
	case u.Process() == from.Process():
		u.TakeFromFile(from, apps.KindStart)
		u.TakeFromFile(from, apps.KindRelease)
	default:
		p.warn("%s has no process %s, so that keeps its command, in the new image", p.source(), u.Process())
	}
	return nil
}

// warnOfBuiltIn names the variables that the image has from its build, and that this app's settings cannot change.
func (p *promotion) warnOfBuiltIn() {
	record := recordOf(p.snap, p.from.Namespace, p.from.App)
	built := seq.Select(p.main.EnvSettings(), func(s *model.Setting) bool { return !apps.IsBuildSetting(s.Name) && record.BuildsGet(s.Name, s.Build) })
	if len(built) > 0 && p.main.Process() != "" {
		names := seq.Map(built, func(s *model.Setting) string { return s.Name })
		p.warn("the image was built with the values that %s has for %s", p.source(), strings.Join(seq.Abridge(names, 5), ", "))
	}
}
