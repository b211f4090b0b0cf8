package state

// pythonTraps check what only the Python library has.
var pythonTraps = []trap{}
