package effects

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/sets"
)

// CheckSet refuses a write whose files may be from another directory of their set's name. guess may be nil, and purged are the jobs
// that the write deletes. mayRead says whether the author may learn of a namespace's jobs.
func CheckSet(before *state.Snapshot, guess *sets.Guess, purged []model.NamespacedID, mayRead func(namespace string) bool) error {
	if guess == nil {
		return nil
	}
	label := hint.Qualified(guess.Namespace, guess.Name)
	isMember := func(job *model.Job) bool {
		return job != nil && job.ParentID == "" && job.Meta[model.MetaSet] == label && mayRead(job.Namespace)
	}
	hasMember := slices.ContainsFunc(guess.Jobs, func(id model.NamespacedID) bool { return isMember(before.Job(id.Namespace, id.ID)) })
	// Once strangers had joined the set, nothing would tell them from its own, and a prune of either would remove the other's jobs.
	if !hasMember && !guess.SharesObjects {
		if job := seq.Find(before.JobsOfSet(label), isMember); job != nil {
			return model.Errorf(model.CodeConflict, "the set %q has the job %s, and nothing in common with these files but their directory's name. "+
				"Give them a name of their own with -set NAME, or if it is their set, give -set %[1]s. For steppe deploy, that option is -name",
				guess.Name, hint.Qualified(job.Namespace, job.ID))
		}
	}
	for _, id := range purged {
		if id.Namespace != guess.Namespace && !slices.Contains(guess.Mentioned, id.Namespace) {
			return model.Errorf(model.CodeConflict, "-prune would remove the job %s in %s, a namespace that these files do not mention, and it may "+
				"come from another directory of this name. If it was theirs, give -set %s, or to steppe deploy that -name", id.ID, id.Namespace, guess.Name)
		}
	}
	return nil
}
