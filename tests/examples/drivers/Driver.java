// tests/examples/java.py adds the imports, and replaces the comments in capitals with the README's code.

class Driver {
  static String quickStart() {
    // QUICK START
    return "dana";
  }

  public static void main(String[] args) throws java.io.IOException {
    var input = new java.io.BufferedReader(new java.io.InputStreamReader(System.in, StandardCharsets.UTF_8));
    var output = new java.io.PrintStream(System.out, true, StandardCharsets.UTF_8);
    // What the README prints is no response.
    System.setOut(System.err);

    // DEFINITIONS
    var store = new Store();
    var sessions = new Sessions();
    List<KeyState> pages = new ArrayList<>();

    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] words = line.split("\t", -1);
      try {
        output.println(
            switch (words[0]) {
              case "quick_start" -> quickStart();
              case "add" -> {
                store.add(words[1], words[2], Long.parseLong(words[3]), words[4]);
                yield "ok";
              }
              case "show" -> {
                pages.add(carts.get(words[1]));
                yield String.valueOf(pages.size() - 1);
              }
              case "check_out" -> store.checkOut(words[1], pages.get(Integer.parseInt(words[2]))) ? "ordered" : "refused";
              case "log_in" -> sessions.logIn(words[1]);
              case "current_user" -> sessions.userOf(words[1]).orElse("");
              case "log_out" -> {
                sessions.logOut(words[1]);
                yield "ok";
              }
              default -> throw new IllegalArgumentException("unknown request " + words[0]);
            });
      } catch (RuntimeException e) {
        output.println("error: " + e.toString().replace('\n', ' '));
      }
    }
  }
}
