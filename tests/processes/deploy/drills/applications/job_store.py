"""The thread of APScheduler survives an error while it looks for due jobs, but not while it updates one."""

import signal

import redis
from apscheduler.jobstores.redis import RedisJobStore
from apscheduler.schedulers.background import BackgroundScheduler
from service import IS_BROKEN, URL, WITH_RETRIES, check_health, repeat, report

pool = redis.ConnectionPool.from_url(URL, **({} if IS_BROKEN else WITH_RETRIES))
store = RedisJobStore(connection_pool=pool)
scheduler = BackgroundScheduler(jobstores={"default": store}, jobstore_retry_interval=1, timezone="UTC")
scheduler.add_job(report, "interval", ["scheduled jobs"], seconds=1)
scheduler.start()
repeat(check_health, redis.from_url(URL), pause_s=0.2)
signal.pause()
