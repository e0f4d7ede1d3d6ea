// Package mutants plants known faults in the code, one at a time, and checks that a test of CI or the simulator finds each.
// The source is not modified, because the compiler is given an overlay.
//
//	make mutants              # all
//	make mutants RUN=lease    # those whose names contain a word
package mutants
