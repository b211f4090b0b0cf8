package state

var groupMutants = []mutant{}
