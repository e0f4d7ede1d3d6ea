package apply

import (
	"bytes"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// isNamedAfterDirectory reports whether only a directory's name ties the files to their set. A Compose project has a record of its own.
func (s *Set) isNamedAfterDirectory() bool {
	return s.options.whole && !s.options.setGiven && s.place == nil
}

// checkStrangers refuses files that have nothing in common with the set of their directory's name. Once they had joined it, nothing
// would tell them from its own, and a prune of either would remove the other's jobs.
func (s *Set) checkStrangers() error {
	if !s.isNamedAfterDirectory() || len(s.members) == 0 {
		return nil
	}
	isMember := func(job *model.Job) bool { return slices.Contains(s.members, keyOf(job.Namespace, job.ID)) }
	isListed := func(key string) bool { return s.listed[key] != "" }
	if slices.ContainsFunc(s.bundle.Parsed(), isMember) || slices.ContainsFunc(seq.SortedKeys(s.wanted), isListed) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the set %q has the job %s, and nothing in common with these files but their directory's name. "+
		"Give them a name of their own with -set NAME, or if it is their set, give -set %[1]s. %[3]s", s.options.Set, s.members[0], NothingChanged)
}

// checkPrune refuses to remove what the files may still mean to have, or what may never have been theirs.
func (s *Set) checkPrune() error {
	if !s.options.Prune {
		return nil
	}
	mentioned := map[string]bool{namespaceOf(s.o): true}
	for _, st := range s.steps {
		mentioned[st.namespace] = mentioned[st.namespace] || st.Verb != VerbRemove && st.Verb != VerbKeep
	}
	for _, st := range s.steps {
		if st.Verb != VerbRemove || st.hidden {
			continue
		}
		switch doubtful := s.bundle.skippedWith(st.name); {
		case doubtful != "" && !s.options.Force:
			return model.Errorf(model.CodeConflict, "-prune would remove the %s, which may be in %s, a file that could not be read. "+
				"Mend that file or move it away, or give -force. %s", st.What, doubtful, NothingChanged)
		case s.isNamedAfterDirectory() && st.kind == "job" && !mentioned[st.namespace]:
			return model.Errorf(model.CodeConflict, "-prune would remove the %s, a namespace that these files do not mention, and it may come from "+
				"another directory of this name. If it was theirs, give -set %s. %s", st.What, s.options.Set, NothingChanged)
		}
	}
	return nil
}

// skippedWith returns a skipped file that may have been meant to describe an object, or "". Other programs' YAML and JSON often
// lie beside the jobs, so such a file counts only if it is empty or has the object's name.
func (b *Bundle) skippedWith(name string) string {
	for _, file := range b.skipped {
		if hasEnding(file.Name, ".hcl") || len(bytes.TrimSpace(file.Data)) == 0 || bytes.Contains(file.Data, []byte(name)) {
			return file.Name
		}
	}
	return ""
}
