"""The ingress: a process on each server's host that passes HTTP requests to the replicas of endpoints.

    caller ──▶ ingress ──▶ relay ──▶ program
                │  ▲
        reports ▼  │ routes
               server

The process runs outside Ray, and keeps its routes while its server is away. `server/serving/ingress_keeper.py` is the
server's side, and `node/serving/relay/` the replica's side.

    messages     what the process and its server send each other
    control      how a server or a successor reaches the process
    process      the ports, and the link to the server
    connections  callers' connections and their deadlines
    front        a request's route, token and seat
    endpoint     the wait for a replica
    relays       connections to replicas
    forwarding   one HTTP exchange
    uploads      a request's body
    responses    the parser of a program's response
    websockets   one upgraded connection
    headers      the headers that change on the way
    browsers     navigations and cross-origin requests
    rejection    the ingress's own responses

`core/serving/` has the rules for paths and tokens, for seats, and for the choice of a replica. The API's
`SerialConnection` guards each connection.
"""
