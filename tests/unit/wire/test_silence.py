from trivet_wire.silence import SilenceLimit


def limit_after(*answers):
    limit = SilenceLimit()
    for delay_ms, now_ms in answers:
        limit.add_answer(delay_ms, now_ms)
    return limit.limit_ms(2000)


def test_a_link_without_answers_has_the_whole_time():
    assert limit_after() == 2000


def test_the_limit_follows_the_longest_recent_answer():
    assert limit_after((0, 0)) == 250
    assert limit_after((1, 0), (40, 100), (1, 200)) == 370
    assert limit_after((900, 0)) == 2000


def test_an_old_answer_is_forgotten():
    assert limit_after((100, 0), (1, 30_000)) == 550
    assert limit_after((100, 0), (1, 30_000), (1, 60_000)) == 253


def test_outages_do_not_raise_the_limit():
    assert limit_after((1, 0), (2500, 3000), (1, 3100), (2500, 6500), (1, 6600)) == 253


def test_a_link_that_has_become_slower_gets_more_time():
    assert limit_after((1, 0), (400, 500), (400, 1000)) == 1450
