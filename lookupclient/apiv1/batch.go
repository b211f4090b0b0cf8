package apiv1

// BatchMax is the maximum number of identities in one BatchLookup or BatchPlace request.
const BatchMax = 1000

// ActivatingLimitMax is the largest value in the max_activating field of a Join or a Resume.
const ActivatingLimitMax = 10_000
