package state

// deadlineTraps check the options deadline and onDeadline.
var deadlineTraps = []trap{}
