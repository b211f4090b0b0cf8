package route

// CountRouterError counts a request that got no response from an owner, in the metrics of a
// *lookupclient.Client. status is the HTTP status for the error. That package sets it.
var CountRouterError func(client any, status int)
