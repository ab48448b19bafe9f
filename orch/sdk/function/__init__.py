"""`@orch.function`: starts calls and maps, shows their progress, and reads their results."""
