"""What earlier releases left in a node's data directory, as the node agent reads it."""
