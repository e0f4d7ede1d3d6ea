package mutants

// inVirtualTime are faults that Steppe once had, and that the real servers in virtual time find.
var inVirtualTime = []mutant{}
