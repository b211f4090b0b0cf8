# The settings that all agents of the shop share. Each kind that the service stores needs a route.
route:
  - cart=/carts/{key}
  - order=/orders/{key}
  - product=/products/{key}
