# The settings that all agents of the shop share. Each kind that the service stores needs a route.
route:
  - cart=/carts/{key}
  - order=/orders/{key}
  - product=/products/{key}
# In a shutdown, move the identities before the service stops, up to this many a second.
leave-rate: 1000
