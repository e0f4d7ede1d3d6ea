package wire

import (
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/image"
	"google.golang.org/protobuf/types/known/durationpb"
)

// ToImagePull converts what is to be pulled.
func ToImagePull(p *plugins.ImagePull) *image.PullRequest {
	if p == nil {
		return nil
	}
	return &image.PullRequest{Task: ToTaskConfig(p.Task), Ref: p.Ref, Digest: p.Digest, AskLogin: p.AskLogin, Username: p.Username, Password: p.Password}
}

// FromImagePull converts what is to be pulled.
func FromImagePull(p *image.PullRequest) *plugins.ImagePull {
	if p == nil {
		return nil
	}
	return &plugins.ImagePull{Task: FromTaskConfig(p.Task), Ref: p.Ref, Digest: p.Digest, AskLogin: p.AskLogin, Username: p.Username, Password: p.Password}
}

// ToImageProgress converts how far a pull has come.
func ToImageProgress(p *plugins.ImageProgress) *image.Progress {
	if p == nil {
		return nil
	}
	return &image.Progress{Ref: p.Ref, Done: p.Done, Total: p.Total}
}

// FromImageProgress converts how far a pull has come.
func FromImageProgress(p *image.Progress) *plugins.ImageProgress {
	if p == nil {
		return nil
	}
	return &plugins.ImageProgress{Ref: p.Ref, Done: p.Done, Total: p.Total}
}

// ToImage converts an image that is there.
func ToImage(i *plugins.Image) *image.Image {
	if i == nil {
		return nil
	}
	return &image.Image{
		Digest: i.Digest, Names: i.Names, Size: i.Size, Ports: i.Ports, Volumes: i.Volumes, VolumesKnown: i.VolumesKnown,
		Created: ToTime(i.Created), LastUsed: ToTime(i.LastUsed), Tasks: i.Tasks,
	}
}

// FromImage converts an image that is there.
func FromImage(p *image.Image) *plugins.Image {
	if p == nil {
		return nil
	}
	return &plugins.Image{
		Digest: p.Digest, Names: filled(p.Names), Size: p.Size, Ports: filled(p.Ports),
		Volumes: filled(p.Volumes), VolumesKnown: p.VolumesKnown,
		Created: FromTime(p.Created), LastUsed: FromTime(p.LastUsed), Tasks: filled(p.Tasks),
	}
}

// ToImages converts images that are there.
func ToImages(in []*plugins.Image) []*image.Image { return each(in, ToImage) }

// FromImages converts images that are there.
func FromImages(in []*image.Image) []*plugins.Image { return each(in, FromImage) }

// ToImagePrune converts what is to be removed.
func ToImagePrune(p *plugins.ImagePrune) *image.PruneRequest {
	if p == nil {
		return nil
	}
	return &image.PruneRequest{Names: p.Names, UnusedFor: durationpb.New(p.UnusedFor)}
}

// FromImagePrune converts what is to be removed.
func FromImagePrune(p *image.PruneRequest) *plugins.ImagePrune {
	if p == nil {
		return nil
	}
	return &plugins.ImagePrune{Names: filled(p.Names), UnusedFor: FromDuration(p.UnusedFor)}
}

// ToImagePruned converts what was removed.
func ToImagePruned(p *plugins.ImagePruned) *image.PruneResponse {
	if p == nil {
		return nil
	}
	return &image.PruneResponse{Images: ToImages(p.Images), Freed: p.Freed}
}

// FromImagePruned converts what was removed.
func FromImagePruned(p *image.PruneResponse) *plugins.ImagePruned {
	if p == nil {
		return nil
	}
	return &plugins.ImagePruned{Images: FromImages(p.Images), Freed: p.Freed}
}
