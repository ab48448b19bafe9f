"""Settings that earlier releases did not store, or stored unchecked. `orch up` and `orch agent` read them here."""
