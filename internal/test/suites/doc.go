// Package suites gives a tier to the checks that are programs or scripts, or that run other packages' tests in another way.
package suites
