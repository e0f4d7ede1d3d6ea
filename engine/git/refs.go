package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/pktline"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	listTime     = 20 * time.Second
	maxListBytes = 32 << 20 // tags and pull requests count too
	maxBranches  = 10_000
	maxTags      = 50_000
	maxNameBytes = 255
)

// Refs are the branches and tags of a repository.
type Refs struct {
	// Heads maps the branches to their commits.
	Heads   map[string]string
	Default string
	// Tags is incomplete if it has more than maxTags, which must not keep a branch from being deployed.
	Tags map[string]Ref
	// acks is the way of acknowledging commits that the server offers, if any. Azure's refuses a client that takes none.
	acks string
}

// Head looks up a branch, or the tag of a TagChoice.
func (r *Refs) Head(name string) (Ref, error) {
	tag := strings.TrimPrefix(strings.TrimPrefix(name, "refs/"), "tags/")
	switch choice, isTag := ParseTagChoice(name); {
	case isTag:
		found, err := r.Highest(cmp.Or(choice.Tag, choice.Pattern))
		return r.Tags[found.Tag], err
	case r.Heads[name] != "":
		return Ref{r.Heads[name], r.Heads[name]}, nil
	case r.Tags[tag].Commit != "" || strings.Contains(tag, "*"):
		return Ref{}, invalid("the repository has no branch %.100q: for tags, write '%s%.100s'", name, tagPrefix, tag)
	case len(r.Heads) == 0:
		return Ref{}, invalid("the repository is empty: push a branch")
	}
	return Ref{}, invalid("the repository has no branch %.100q: name one of %s",
		cmp.Or(name, "HEAD"), strings.Join(seq.Abridge(seq.SortedKeys(r.Heads), 5), ", "))
}

// invalid marks a failure that another attempt would repeat.
func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// List returns all branches, or an error.
func (r *Remote) List(ctx context.Context) (refs *Refs, err error) {
	err = within(ctx, listTime, func(ctx context.Context) error {
		s, err := r.open(ctx)
		if err != nil {
			return err
		}
		if r.URL.Scheme == "ssh" {
			_, _ = s.ask(pktline.FlushPkt) // without this goodbye, the server logs an error
		}
		refs = s.Refs
		return nil
	})
	return refs, err
}

// addTag reads a line of the list. That of an annotated tag is followed by one with its commit.
func (r *Refs) addTag(line string) {
	id, name, _ := strings.Cut(line, " refs/tags/")
	name = strings.TrimSuffix(name, "^{}")
	if plumbing.IsHash(id) && len(name) <= maxNameBytes && len(r.Tags) <= maxTags {
		id = strings.Clone(id)
		r.Tags[strings.Clone(name)] = Ref{Object: cmp.Or(r.Tags[name].Object, id), Commit: id}
	}
}

func readRefs(from io.Reader) (*Refs, error) {
	refs := &Refs{Heads: map[string]string{}, Tags: map[string]Ref{}}
	limited := &io.LimitedReader{R: from, N: maxListBytes}
	lines := pktline.NewScanner(limited)
	for lines.Scan() && len(refs.Heads) <= maxBranches {
		line, capabilities, _ := strings.Cut(strings.TrimSuffix(string(lines.Bytes()), "\n"), "\x00")
		if _, rest, found := strings.Cut(capabilities, "symref=HEAD:refs/heads/"); found {
			refs.Default, _, _ = strings.Cut(rest, " ")
		}
		for _, acks := range []string{" multi_ack", " multi_ack_detailed"} {
			if strings.Contains(" "+capabilities+" ", acks+" ") {
				refs.acks = acks
			}
		}
		switch commit, name, isBranch := strings.Cut(line, " refs/heads/"); {
		case line == "":
			return refs, nil
		case strings.HasPrefix(line, "# service="): // over HTTP, this and an empty line come first
			lines.Scan()
		case strings.Contains(line, " refs/tags/"):
			refs.addTag(line)
		case !isBranch || name == "" || len(name) > maxNameBytes:
		case !plumbing.IsHash(commit):
			return nil, invalid("the repository does not name its commits by SHA-1, and no other format is supported")
		default:
			refs.Heads[strings.Clone(name)] = strings.Clone(commit) // the line may be far longer
		}
	}
	if limited.N == 0 || len(refs.Heads) > maxBranches {
		return nil, invalid("the repository has more than %d branches, or %d MiB of references", maxBranches, maxListBytes>>20)
	}
	if errors.As(lines.Err(), new(*pktline.ErrorLine)) {
		return nil, lines.Err()
	}
	return nil, fmt.Errorf("the server sends no complete list of branches (%w)", io.ErrUnexpectedEOF)
}
