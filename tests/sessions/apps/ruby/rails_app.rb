# Rails, with its sessions in its own cache for Redis.
require "rails"
require "action_controller/railtie"

class App < Rails::Application
  url = ENV.fetch("REDIS_URL")

  config.load_defaults 6.1
  config.root = Dir.pwd
  config.eager_load = false
  config.cache_classes = true
  config.logger = Logger.new($stderr)
  config.secret_key_base = "for tests"
  config.session_store :cache_store, cache: ActiveSupport::Cache::RedisCacheStore.new(url: url), expire_after: 30.minutes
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

  def default_render = head(:ok)
end

App.initialize!
App.routes.draw { %w[form login me note logout].each { |action| get action, to: "sessions##{action}" } }
Rack::Handler::WEBrick.run(App, Host: "127.0.0.1", Port: ENV.fetch("PORT"))
