// Package effects judges a write by comparing the state before and after it, so that no method has to know what its options do.
// Its rules:
//
//   - No guarded address admits more people unless the request says so.
//   - A Compose service that comes back does not share its address with another project.
//   - No app loses a database that is attached to it.
//   - No task goes on without the data that it has in a volume, unless the request says so.
//   - Files do not join or prune a set with which they share only their directory's name.
//   - A token that may do only what can be undone removes or overwrites only what a release or the trash keeps.
package effects
