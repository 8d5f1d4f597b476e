# An application as a further service of Trivet's docker-compose.yml. drill.sh starts both files and drills them.
# Paths begin at the directory of that first file.

services:
  visits:
    # This image has Python and Trivet's client. Put your own application here, in any language.
    image: ${TRIVET_IMAGE:-trivet:latest}
    pull_policy: never
    entrypoint: python /visits.py
    init: true
    healthcheck:
      disable: true
    environment:
      REDIS_URL: redis://node-1:6379
      REDIS_PASSWORD: ${TRIVET_PASSWORD:-}
    volumes: ["./examples/compose/visits.py:/visits.py:ro,z"]
    ports: ["127.0.0.1:${VISITS_PORT:-8000}:8000"]
    depends_on: [ready]
