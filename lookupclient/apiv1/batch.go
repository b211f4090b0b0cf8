package apiv1

// BatchMax is the maximum number of identities in one BatchLookup or BatchPlace request.
const BatchMax = 1000
