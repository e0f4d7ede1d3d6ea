package mutants

// beforeTheJudge are faults that Steppe once had, and that the judge of the real cluster finds.
var beforeTheJudge = []mutant{}
