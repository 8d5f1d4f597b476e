# A process of Sidekiq with the default settings, and a producer.
require "sidekiq"

$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN

class Mail
  include Sidekiq::Worker

  def perform
    puts "done: jobs"
  end
end

Thread.new do
  loop do
    sleep 0.3
    Mail.perform_async
  rescue StandardError => error
    warn error.inspect
  end
end
