// Package routing describes the ingress: the routes that jobs publish, the cluster's settings for them, their
// certificates, and the table that a node's proxy serves. Like the rest of the model, it has no side effects.
//
// A route travels as follows. Apply derives an Entry for each host of a job's route blocks. The service catalogue
// carries the entries to every node, which derives those that are InForce, and adds instances and secrets to make a Table for its proxy.
//
// Invariants: the served entries of a host all belong to one namespace, and so do a wildcard and the names that it
// covers.
package routing

//go:generate go tool msgp -file entry.go -o entry_gen.go -tests=false -io=false
//go:generate go tool msgp -file settings.go -o settings_gen.go -tests=false -io=false
//go:generate go tool msgp -file certificate.go -o certificate_gen.go -tests=false -io=false
//go:generate go tool msgp -file zone.go -o zone_gen.go -tests=false -io=false
