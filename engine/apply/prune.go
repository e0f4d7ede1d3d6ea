package apply

import (
	"bytes"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/sets"
)

// guess describes the files for the servers' check that they are not strangers to their set. It returns nil unless only a directory's
// name ties them to it. A Compose project has a record of its own.
func (s *Set) guess() *sets.Guess {
	if !s.options.whole || s.options.setGiven || s.place != nil {
		return nil
	}
	g := &sets.Guess{Namespace: s.home(), Name: s.options.Set}
	g.SharesObjects = slices.ContainsFunc(seq.SortedKeys(s.wanted), func(key string) bool { return s.listed[key] != "" })
	for _, job := range s.bundle.Parsed() {
		g.Jobs = append(g.Jobs, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
	}
	for _, st := range s.steps {
		if st.Verb != VerbRemove && st.Verb != VerbKeep && st.namespace != "" {
			seq.AddOnce(&g.Mentioned, st.namespace)
		}
	}
	return g
}

// checkPrune refuses to remove what a file that could not be read may still mean to have.
func (s *Set) checkPrune() error {
	if !s.options.Prune || s.options.Force {
		return nil
	}
	for _, st := range s.allSteps() {
		if st.Verb != VerbRemove || st.hidden {
			continue
		}
		if doubtful := s.bundle.skippedWith(st.name); doubtful != "" {
			return model.Errorf(model.CodeConflict, "-prune would remove the %s, which may be in %s, a file that could not be read. "+
				"Mend that file or move it away, or give -force. %s", st.What, doubtful, NothingChanged)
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
