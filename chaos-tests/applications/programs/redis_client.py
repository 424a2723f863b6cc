"""Sends the commands of each line with redis-py, as src/decisions/client.rs describes."""

import sys

import redis


def text(reply):
    if isinstance(reply, Exception):
        return f"error: {type(reply).__name__}: {reply}"
    if isinstance(reply, int):
        return str(reply)
    return ",".join(value.decode() if isinstance(value, bytes) else str(value) for value in reply)


def send(client, commands):
    if len(commands) == 1:
        return [client.execute_command(*commands[0])]
    is_transaction = commands[0] == ["MULTI"]
    pipeline = client.pipeline(transaction=is_transaction)
    for command in commands[1:] if is_transaction else commands:
        pipeline.execute_command(*command)
    return pipeline.execute(raise_on_error=False)


client = redis.Redis(port=9603, password=sys.argv[1] if sys.argv[1:] else None)
for line in sys.stdin:
    commands = [command.split() for command in line.split("\t")]
    try:
        replies = send(client, commands)
    except redis.RedisError as error:
        replies = [error] * len(commands)
    print(*map(text, replies), sep="\t", flush=True)
