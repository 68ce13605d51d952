"""The pool of buffers for large responses."""

from clusterlink_engine.wire.frames import FramePool

_MIB = 1 << 20


def test_small_buffers_do_not_keep_a_large_one_out_of_the_pool() -> None:
    pool = FramePool()
    small, large = [pool.allocate(_MIB) for _ in range(64)], pool.allocate(32 * _MIB)
    for buffer in [*small, large]:
        pool.release(buffer)
    assert pool.allocate(32 * _MIB) is large
    assert [pool.allocate(_MIB) for _ in range(32)] == small[32:]


def test_responses_that_are_only_announced_get_few_reused_buffers() -> None:
    pool = FramePool()
    buffers = [pool.allocate(32 * _MIB) for _ in range(3)]
    reused = []
    for buffer in buffers:
        pool.release(buffer)
        reused.append(pool.allocate(32 * _MIB) is buffer)
    assert reused == [True, True, False]
    pool.end_receiving(buffers[0])
    assert pool.allocate(32 * _MIB) is buffers[2]
