# Run it with: trivet run --faults --sync -- ruby orders_test.rb
require "json"
require "minitest/autorun"
require "net/http"
require_relative "orders"

# All that a test suite needs to talk to Trivet.
module Faults
  def trivet(method, path, arguments = nil)
    url = URI(ENV.fetch("TRIVET_FAULTS_URL") + path)
    response = Net::HTTP.start(url.host, url.port) do |http|
      http.send_request(method, url.request_uri, arguments&.to_json, "Content-Type" => "application/json")
    end
    answer = JSON.parse(response.body)
    response.code == "200" ? answer : raise(answer["error"])
  end

  def with_fault(name, **arguments)
    fault = trivet("POST", "/faults/#{name}", arguments)
    yield
    trivet("DELETE", "/faults/#{fault["id"]}")
  end
end

class OrdersTest < Minitest::Test
  include Faults

  # The reset also ends the faults that a failed test has left.
  def setup
    trivet("POST", "/reset")
    @orders = Orders.new
  end

  def test_a_lost_reply_places_the_order_once
    with_fault("reply-lost", command: "SADD") { @orders.place("tea") }
    assert_equal %w[tea], @orders.all
  end

  def test_orders_survive_a_killed_primary
    @orders.place("tea")
    with_fault("kill") do
      @orders.place("milk")
      assert_equal %w[milk tea], @orders.all
    end
  end

  def test_orders_expire_after_an_hour
    @orders.place("tea")
    trivet("POST", "/faults/advance-time", { seconds: 3601 })
    assert_empty @orders.all
  end
end
