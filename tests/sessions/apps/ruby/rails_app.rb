# Rails, with a Redis cache and Sidekiq. install.py writes the recipe to config/initializers.
require "rails"
require "action_controller/railtie"
require "active_job/railtie"
require "sidekiq"

class App < Rails::Application
  config.load_defaults 6.1
  config.root = __dir__
  config.eager_load = false
  config.cache_classes = true
  config.logger = Logger.new($stderr)
  config.secret_key_base = "for tests"
  config.cache_store = :redis_cache_store, { url: ENV.fetch("REDIS_URL") }
  config.active_job.queue_adapter = :sidekiq
end

class MailJob < ActiveJob::Base
end

class SessionsController < ActionController::Base
  before_action(except: %i[form login]) { head :unauthorized unless session[:user] }

  def form
    session[:note] = "none"
  end

  def login
    note = session[:note]
    reset_session
    session.update(user: params[:user], note: note)
  end

  def me
    render plain: "#{session[:user]} #{session[:note]}"
  end

  def note
    session[:note] = params[:text]
  end

  def logout
    reset_session
  end

  def work
    Rails.cache.write("price", 5)
    MailJob.perform_later
  end

  def clear
    Rails.cache.clear
  end

  def default_render = head(:ok)
end

App.initialize!
App.routes.draw { %w[form login me note logout work clear].each { |action| get action, to: "sessions##{action}" } }
Rack::Handler::WEBrick.run(App, Host: "127.0.0.1", Port: ENV.fetch("PORT"))
