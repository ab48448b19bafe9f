"""Access control: the ACL policy language, and the decision whether a caller may do something.

`policy.py` parses a policy's rules. A token has policies directly and through its roles; `acl.py` merges them into one
`ACL`, which makes every decision. `principals.py` resolves a token or workload identity against the current state, so a
revocation takes effect with the next request.

Nothing is allowed unless a rule allows it, and a missing value never means "everything": a management token has
`MANAGEMENT`, a caller without policies has `ACL()`. Among rules for one name `deny` wins. Among matching globs the glob
with the most literal characters wins, and an exact name hides every glob.

- `visible.py`: the state without the records that a caller may not read; `redaction.py`: records without their secrets
- `submitting.py`: the capabilities that a job's volumes, CSI plugins and Ray driver tasks require
- `identities.py`, `grants.py`: verifying a login JWT, and applying binding rules to its claims
- `workload_identity.py`: the claims that a task or service gets
- `run_owners.py`: the rights with which a run starts and reads other runs
- `hardening.py`: the checklist of docs/security.md
"""
