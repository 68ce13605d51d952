"""Operations that the engine carries out while clients watch: failover, failback, promote, reverse, restore and replay.

Each look at an operation reads, decides and speaks in separate places:

1. `gathering` reads the `facts` that the current stage needs.
2. `decisions` turn the request and these facts into a `plan` with steps and typed `findings`, or raise a refusal.
3. `words` turn the findings into the long form and the short form.

`planners` connect the first two, and `runner` takes the steps. A plan follows from the stored state and from what the user
has confirmed, so any engine leader can go on at any time. Nothing here knows the messages of the API.
"""
