package main

import "github.com/berth/berth/lookupclient/httproute"

func init() { outermost = httproute.Outermost }
