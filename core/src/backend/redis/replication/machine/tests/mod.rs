mod counts;
mod walk;
