"""Operations on terminals."""
