package copies

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// IsOfMembers reports whether the set is the data of one member of a group that replicates itself, and of nothing else.
func (s *Set) IsOfMembers() bool {
	isShared := func(v *model.HostVolume) bool { return model.AllocIndex(v.Name) < 0 }
	isOther := func(u User) bool { return u.Job.ID != s.Users[0].Job.ID || u.Group.Name != s.Users[0].Group.Name } // it may have several versions
	return len(s.Users) > 0 && s.Users[0].Group.ReplicatesItself() && !slices.ContainsFunc(s.Users, isOther) && !slices.ContainsFunc(s.Volumes, isShared)
}
