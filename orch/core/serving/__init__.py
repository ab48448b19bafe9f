"""The decisions about endpoints, for the relay, the ingress and the servers.

    health      the relay     whether a replica's program is ready
    http_rules  the ingress   a request's endpoint and token, and a response's framing and redirect
    seats       the ingress   how many requests an endpoint may have open
    dispatch    the ingress   which replica gets a request, who waits, and what counts as load
    routes      each server   what the ingress must know of the state
    reports     each server   which reports of the ingress all servers get
    autoscale   each server   how many replicas an endpoint needs
    releases    each server   when a release that lacks room goes ahead
    trials      each server   when the stable release serves in place of a release that is not ready
    yielding    each server   which idle replicas give their room to a waiting endpoint
    control     each server   joins the four modules above, and returns the leader's writes
    reasons     each server   why requests wait
    traffic     each server   the plots and totals

`kept_workers.py` applies the rule of `yielding.py` to the idle workers of functions with `keep_warm`.

The modules of the relay and the ingress import no state, because a waking endpoint waits for its relay's imports.
Their times are in seconds, and the servers' times in ns. `docs/reference/endpoints.md` states the promises that these
rules keep, and `tests/core/serving/simulation/` checks the promises.
"""
