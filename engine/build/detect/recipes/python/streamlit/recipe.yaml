name: Streamlit
order: 2
when: '{{and (.Uses "streamlit") (.Part "page")}}'
page: '{{with .Containing `^\s*(?:import|from) streamlit\b` "streamlit_app.py" "app.py" "main.py" "Home.py" "*.py" "src/*.py" "app/*.py"}}{{index . 0}}{{end}}'
after-build: ENV STREAMLIT_SERVER_ADDRESS=0.0.0.0 STREAMLIT_SERVER_HEADLESS=true STREAMLIT_SERVER_FILE_WATCHER_TYPE=none
before-start: export STREAMLIT_SERVER_PORT=$PORT
start: streamlit run {{.Part "page"}}
