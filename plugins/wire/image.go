package wire

import (
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/image"
	"google.golang.org/protobuf/types/known/durationpb"
)

// ToImagePull converts a request to pull an image to its protobuf form.
func ToImagePull(p *plugins.ImagePull) *image.PullRequest {
	if p == nil {
		return nil
	}
	out := &image.PullRequest{Task: ToTaskConfig(p.Task), Ref: p.Ref, Digest: p.Digest, AskLogin: p.AskLogin, Username: p.Username, Password: p.Password}
	out.NamespaceIndex = p.NamespaceIndex
	if t := p.Trust; t != nil {
		out.Trust = &image.Trust{Keys: t.Keys, Digests: t.Digests}
	}
	return out
}

// FromImagePull converts a request to pull an image from its protobuf form.
func FromImagePull(p *image.PullRequest) *plugins.ImagePull {
	if p == nil {
		return nil
	}
	out := &plugins.ImagePull{Task: FromTaskConfig(p.Task), Ref: p.Ref, Digest: p.Digest, AskLogin: p.AskLogin, Username: p.Username, Password: p.Password}
	out.NamespaceIndex = p.NamespaceIndex
	if t := p.Trust; t != nil {
		out.Trust = &plugins.ImageTrust{Keys: filled(t.Keys), Digests: filled(t.Digests)}
	}
	return out
}

// ToImageProgress converts the progress of a pull.
func ToImageProgress(p *plugins.ImageProgress) *image.Progress {
	if p == nil {
		return nil
	}
	return &image.Progress{Ref: p.Ref, Done: p.Done, Total: p.Total}
}

// FromImageProgress converts the progress of a pull.
func FromImageProgress(p *image.Progress) *plugins.ImageProgress {
	if p == nil {
		return nil
	}
	return &plugins.ImageProgress{Ref: p.Ref, Done: p.Done, Total: p.Total}
}

// ToImage converts an image's description.
func ToImage(i *plugins.Image) *image.Image {
	if i == nil {
		return nil
	}
	return &image.Image{
		Digest: i.Digest, Names: i.Names, Size: i.Size, Ports: i.Ports, Volumes: i.Volumes, VolumesKnown: i.VolumesKnown,
		Created: ToTime(i.Created), LastUsed: ToTime(i.LastUsed), Tasks: i.Tasks, Trusted: i.Trusted, Private: i.Private,
		Health: toHealth(i.Health),
	}
}

// FromImage converts an image's description.
func FromImage(p *image.Image) *plugins.Image {
	if p == nil {
		return nil
	}
	return &plugins.Image{
		Digest: p.Digest, Names: filled(p.Names), Size: p.Size, Ports: filled(p.Ports),
		Volumes: filled(p.Volumes), VolumesKnown: p.VolumesKnown, Health: fromHealth(p.Health),
		Created: FromTime(p.Created), LastUsed: FromTime(p.LastUsed), Tasks: filled(p.Tasks), Trusted: p.Trusted, Private: p.Private,
	}
}

func toHealth(h *plugins.ImageHealth) *image.Health {
	if h == nil {
		return nil
	}
	return &image.Health{
		Test: h.Test, Retries: int32Of(h.Retries), StartInterval: durationpb.New(h.StartInterval),
		Interval: durationpb.New(h.Interval), Timeout: durationpb.New(h.Timeout), StartPeriod: durationpb.New(h.StartPeriod),
	}
}

func fromHealth(p *image.Health) *plugins.ImageHealth {
	if p == nil {
		return nil
	}
	return &plugins.ImageHealth{
		Test: filled(p.Test), Retries: int(p.Retries), StartInterval: FromDuration(p.StartInterval),
		Interval: FromDuration(p.Interval), Timeout: FromDuration(p.Timeout), StartPeriod: FromDuration(p.StartPeriod),
	}
}

// ToImages converts a list of images.
func ToImages(in []*plugins.Image) []*image.Image { return each(in, ToImage) }

// FromImages converts a list of images.
func FromImages(in []*image.Image) []*plugins.Image { return each(in, FromImage) }

// ToImagePrune converts a prune request.
func ToImagePrune(p *plugins.ImagePrune) *image.PruneRequest {
	if p == nil {
		return nil
	}
	return &image.PruneRequest{Names: p.Names, UnusedFor: durationpb.New(p.UnusedFor)}
}

// FromImagePrune converts a prune request.
func FromImagePrune(p *image.PruneRequest) *plugins.ImagePrune {
	if p == nil {
		return nil
	}
	return &plugins.ImagePrune{Names: filled(p.Names), UnusedFor: FromDuration(p.UnusedFor)}
}

// ToImagePruned converts the result of a prune.
func ToImagePruned(p *plugins.ImagePruned) *image.PruneResponse {
	if p == nil {
		return nil
	}
	return &image.PruneResponse{Images: ToImages(p.Images), Freed: p.Freed}
}

// FromImagePruned converts the result of a prune.
func FromImagePruned(p *image.PruneResponse) *plugins.ImagePruned {
	if p == nil {
		return nil
	}
	return &plugins.ImagePruned{Images: FromImages(p.Images), Freed: p.Freed}
}
