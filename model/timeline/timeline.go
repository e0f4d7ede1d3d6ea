// Package timeline has the types of a cluster's past: events in plain sentences, and the gaps between them.
//
// An event holds no secret: it names variables and environment variables, and never has their values.
package timeline
