package copies

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// IsOfMembers reports whether the set is the data of one member of a group that replicates itself, and of nothing else.
func (s *Set) IsOfMembers() bool {
	isShared := func(v *model.HostVolume) bool { return model.AllocIndex(v.Name) < 0 }
	return len(s.Users) == 1 && s.Users[0].Group.ReplicatesItself() && !slices.ContainsFunc(s.Volumes, isShared)
}
