"""What a polling client sees while a cluster recovers a service, and whether `history` agrees."""
